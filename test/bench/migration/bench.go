// Package migration measures moves of filled, loaded pods between two sites of a lab of its own: what clients noticed, what
// crossed the network, whether all that was acknowledged is there; beside what the same costs by other means.
package migration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/bench/internal/benchlab"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
)

// The sites between which pods move. Clients stand beside the first, so that a move takes them a round trip away from the pod.
const (
	source = "ams"
	target = "fra"
	voter  = "nyc"
	sites  = 3
)

// Options say what is measured.
type Options struct {
	Name         string         // of the lab
	Workload     string         // see Workloads
	Memory       int64          // bytes that the workload fills
	Writes       float64        // overwrites a second
	Pattern      string         // of memtouch's overwrites
	Images       []string       // NAME=FILE, of a manifest
	Port         string         // that the probe of a manifest connects to
	Conditions   wan.Conditions // of the link between source and target
	Mode         string         // see Modes
	OnDivergence string         // see Answers
	Runs         int
	SamePod      bool          // that moves to and fro, not a new one each run
	Cut          time.Duration // for which the link is cut while memory follows a pod that runs; 0: it isn't
	Against      []string      // see Rivals
	Seed         uint64        // of the data; 0: another one each time
	Servers      time.Duration // round trip from both sites to the mesh's only server; 0: both are servers themselves
	Forecast     bool          // a dry run precedes each move
	Baseline     string        // another drover, whose agents repeat the runs afterwards
}

// Screen shows how a benchmark goes on.
type Screen interface {
	api.Progress
	Say(line string)    // stays
	Status(line string) // is written over by the next one
	Ran(n int, t Trial) // a run is over
}

// bench is a benchmark under way.
type bench struct {
	Options
	Screen
	work   workload
	lab    *lab.Lab
	dir    string // for files, on disk
	client *api.Client
	rivals []rival
	agents string // the executable of the lab's agents; "" is this one
}

// Run makes a lab, measures, and takes the lab down, however it went. The error says what went wrong; the result has the
// runs up to then.
func Run(ctx context.Context, o Options, s Screen) (Result, error) {
	if o.Baseline == "" {
		return runWith(ctx, "", o, s)
	}
	agents, err := exec.LookPath(o.Baseline)
	if err == nil {
		agents, err = filepath.Abs(agents)
	}
	if err != nil {
		return Result{}, api.Errorf(api.InvalidArgument, "benchmarking", "%w", err).WithCure("give --baseline the drover executable of another release")
	}
	r, err := runWith(ctx, "", o, s)
	if err != nil {
		return r, err
	}
	s.Say("the same with the agents of " + o.Baseline)
	o.Against = nil
	baseline, err := runWith(ctx, agents, o, s)
	r.Baseline = baseline.Median
	return r, err
}

func runWith(ctx context.Context, agents string, o Options, s Screen) (r Result, err error) {
	r = Result{
		Workload: o.Workload, Memory: o.Memory, Writes: o.Writes, Mode: o.Mode, Machine: ThisMachine(), Runs: []Trial{},
		RateBit: int64(o.Conditions.Rate), RTTms: api.Milliseconds(2 * o.Conditions.Delay), CutMS: api.Milliseconds(o.Cut),
		ServersMS: api.Milliseconds(o.Servers),
	}
	b := &bench{Options: o, Screen: s, agents: agents}
	if b.work, err = workloadOf(o); err != nil {
		return r, err
	}
	if err := checkRivals(o.Against); err != nil {
		return r, err
	}
	err = errors.Join(checkChoice("mode", o.Mode, Modes()), checkChoice("on-divergence", o.OnDivergence, Answers()), checkChoice("pattern", o.Pattern, Patterns()))
	if err != nil {
		return r, err
	}
	if err := b.checkMemory(); err != nil {
		return r, err
	}
	err = b.inLab(ctx, func() (err error) {
		r.Runs, err = b.runs(ctx)
		return err
	})
	r.Median, r.ClientGapP95MS = median(r.Runs), clientGapP95(r.Runs)
	return r, err
}

// inLab makes the lab for as long as measure takes.
func (b *bench) inLab(ctx context.Context, measure func() error) (err error) {
	if err := benchlab.CheckName(b.Name); err != nil {
		return err
	}
	if b.Seed == 0 {
		b.Seed = rand.Uint64()
	}
	if b.dir, err = os.MkdirTemp("", "drover-bench-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()
	o, asked := lab.Options{Name: b.Name, Sites: sites, Conditions: b.Conditions, Executable: b.agents}, source
	if b.Servers > 0 {
		o.Strict, asked = true, voter
	}
	if b.lab, err = lab.Up(ctx, o, b.Screen.Status); err != nil {
		return err
	}
	defer func() {
		if err != nil && ctx.Err() == nil {
			b.keepLogs()
		}
		b.Screen.Status("taking the lab down")
		err = errors.Join(err, b.lab.Down(context.WithoutCancel(ctx)))
	}()
	if err := b.placeServer(ctx); err != nil {
		return err
	}
	socket, err := b.lab.Socket(asked)
	if err != nil {
		return err
	}
	b.client = api.NewClient(socket)
	defer b.client.Close()
	// Clients are near the source: what they ask of the pod there takes no time on the wire, and is not lost. Otherwise the
	// gap would show timeouts that no move has caused.
	near := wan.Change{Delay: new(time.Duration), Rate: new(wan.Rate), Jitter: new(time.Duration), Loss: new(float64)}
	if err := b.lab.WAN().Set(ctx, lab.ClientSite, source, near); err != nil {
		return err
	}
	return measure()
}

func (b *bench) placeServer(ctx context.Context) error {
	if b.Servers == 0 {
		return nil
	}
	far := wan.Change{Delay: new(b.Servers / 2)}
	return errors.Join(b.lab.WAN().Set(ctx, voter, source, far), b.lab.WAN().Set(ctx, voter, target, far))
}

// keepLogs copies the agents' logs to where they outlive the lab.
func (b *bench) keepLogs() {
	dir, err := os.MkdirTemp("", "drover-bench-logs-")
	for _, site := range b.lab.Sites() {
		text, reading := os.ReadFile(b.lab.AgentLog(site.Name))
		if err = errors.Join(err, reading); err == nil {
			err = os.WriteFile(filepath.Join(dir, site.Name+".log"), text, 0o600)
		}
	}
	if err != nil {
		b.Say("could not keep the agents' logs: " + err.Error())
		return
	}
	b.Say("the agents' logs are in " + dir)
}

// checkMemory refuses what this machine has no room for: the pod at both ends, and its images or its store at one of them.
func (b *bench) checkMemory() error {
	const others = 2 << 30 // the rest of the lab, and whatever else goes on
	have, err := available()
	if err != nil {
		return err
	}
	if need := 3*b.Memory + others; need > have {
		return api.Errorf(api.FailedPrecondition, "benchmarking", "a pod of %d MiB, moved within this machine, takes %d MiB of memory at its height, and %d MiB are available",
			b.Memory>>20, need>>20, have>>20).WithCure("take a smaller --memory, or end other programs")
	}
	return nil
}

func (b *bench) runs(ctx context.Context) ([]Trial, error) {
	all := []Trial{}
	images, manifest, err := b.work.pod(ctx, b.Say, b.dir, b.Memory)
	if err != nil {
		return all, err
	}
	if err := b.loadImages(ctx, images); err != nil {
		return all, err
	}
	if err := b.prepareRivals(ctx); err != nil {
		return all, err
	}
	if b.SamePod {
		return b.toAndFro(ctx, manifest)
	}
	for n := range b.Runs {
		r, err := b.run(ctx, n, manifest)
		if err != nil {
			return all, fmt.Errorf("run %d of %d: %w", n+1, b.Runs, err)
		}
		all = append(all, r)
		b.Ran(n+1, r)
	}
	return all, nil
}

// loadImages gives both sites the images, so that moves carry only the pod.
func (b *bench) loadImages(ctx context.Context, images map[string]string) error {
	for _, site := range []string{source, target} {
		socket, err := b.lab.Socket(site)
		if err != nil {
			return err
		}
		client := api.NewClient(socket)
		for name, path := range images {
			b.Status(fmt.Sprintf("loading image %s into %s", name, site))
			if err := loadImage(ctx, client, name, path); err != nil {
				return err
			}
		}
		client.Close()
	}
	return nil
}

func loadImage(ctx context.Context, client *api.Client, name, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = client.LoadImage(ctx, api.LoadImage{Name: name}, f)
	return err
}
