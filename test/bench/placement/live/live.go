// Package live measures what rebalancing gains for a real service of three tiers, in a lab of three sites.
package live

import (
	"context"
	_ "embed" // for the manifest
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/bench/internal/benchlab"
	"github.com/drover-mesh/drover/test/bench/migration"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

const (
	// clientRTT is the round trip between the clients and the first site, where they enter the mesh.
	clientRTT = 10 * time.Millisecond
	nodePort  = "30080"
	// warmUp lets connections open before a measurement.
	warmUp = 3 * time.Second
)

// manifest is a copy of the shipped example, which embed can't reach from here.
//
//go:generate cp ../../../../configs/examples/visits.yaml .
//go:embed visits.yaml
var manifest string

// Options say what is measured.
type Options struct {
	Name       string         // of the lab
	Conditions wan.Conditions // between sites
	Duration   time.Duration  // of the measurement before, and of the one after
}

// Result compares the same load before and after drover rebalance --apply.
type Result struct {
	Before Phase `json:"before"`
	During Phase `json:"during"` // its bytes include the moves
	After  Phase `json:"after"`
	Moves  int   `json:"moves"`
	// FailedRequests counts errors, timeouts, and visits that were lost or counted twice.
	FailedRequests int               `json:"failed_requests"`
	FirstFailure   string            `json:"first_failure,omitempty"`
	RTTms          float64           `json:"rtt_ms"`
	ClientRTTms    float64           `json:"client_rtt_ms"`
	Machine        migration.Machine `json:"machine"`
}

// Phase is one period of the benchmark.
type Phase struct {
	P50ms float64 `json:"p50_ms"`
	P99ms float64 `json:"p99_ms"`
	// CrossSiteBytes is all that the sites sent each other, including tunnel headers, gossip and Raft.
	CrossSiteBytes uint64  `json:"cross_site_bytes"`
	Requests       int     `json:"requests"`
	Seconds        float64 `json:"seconds"`
	// Sites has the site of each tier at the end.
	Sites map[string]string `json:"sites"`

	epochs uint64 // the sum over the pods; each move adds one
}

// Tiers returns the names of the service's tiers, from the front to the back.
func Tiers() []string { return []string{"web", "api", "db"} }

type bench struct {
	lab    *lab.Lab
	entry  lab.Site
	api    *api.Client
	load   *load
	status func(string)
}

// Run makes a lab, measures, and always takes the lab down.
func Run(ctx context.Context, o Options, status func(line string)) (r Result, err error) {
	if err := benchlab.CheckName(o.Name); err != nil {
		return r, err
	}
	l, err := lab.Up(ctx, lab.Options{Name: o.Name, Sites: len(Tiers()), Conditions: o.Conditions}, status)
	if err != nil {
		return r, err
	}
	defer func() {
		status("taking the lab down")
		err = errors.Join(err, l.Down(context.WithoutCancel(ctx)))
	}()
	b := &bench{lab: l, entry: l.Sites()[0], status: status}
	socket, err := l.Socket(b.entry.Name)
	if err != nil {
		return r, err
	}
	b.api = api.NewClient(socket)
	defer b.api.Close()
	if err := b.deploy(ctx); err != nil {
		return r, err
	}
	if err := l.WAN().Set(ctx, lab.ClientSite, b.entry.Name, wan.Change{Delay: new(clientRTT / 2)}); err != nil {
		return r, err
	}
	if b.load, err = startLoad(ctx, l.Dialer(lab.ClientSite), "http://"+net.JoinHostPort(b.entry.Address.String(), nodePort)); err != nil {
		return r, err
	}
	r, err = b.compare(ctx, o.Duration)
	r.FailedRequests, r.FirstFailure = b.load.stop()
	r.RTTms, r.ClientRTTms, r.Machine = api.Milliseconds(2*o.Conditions.Delay), api.Milliseconds(clientRTT), migration.ThisMachine()
	return r, err
}

// deploy runs one tier at each site. The front is where the clients enter, which is the best case of spreading.
func (b *bench) deploy(ctx context.Context) error {
	nginx := append(workload.NginxPackages(), "perl-base") // the image that the host tests have cached
	for name, packages := range map[string][]string{"nginx:1": nginx, "python:3-slim": {"python3"}, "redis:7": {"redis-server"}} {
		if err := b.loadImage(ctx, name, packages); err != nil {
			return fmt.Errorf("loading image %s: %w", name, err)
		}
	}
	b.status("starting nginx, Python and Redis")
	if err := b.drover(ctx, manifest, "apply", "-f", "-", "--wait", "--timeout", "10m"); err != nil {
		return err
	}
	pods, err := b.api.ListPods(ctx, false)
	if err != nil {
		return err
	}
	for _, p := range pods {
		if site := b.lab.Sites()[slices.Index(Tiers(), tierOf(p))].Name; p.Node != site {
			b.status("putting " + p.Name + " at " + site)
			if err := b.drover(ctx, "", "migrate", p.Name, "--to", site); err != nil {
				return err
			}
		}
	}
	return nil
}

func tierOf(p api.Pod) string {
	tier, _, _ := strings.Cut(p.Name, "-")
	return tier
}

func (b *bench) loadImage(ctx context.Context, name string, packages []string) error {
	b.status("loading image " + name)
	path, err := workload.Image(ctx, b.status, packages...)
	if err != nil {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = b.api.LoadImage(ctx, api.LoadImage{Name: name, Node: b.entry.Name}, f)
	return err
}

// drover runs a command as a user at the first site would.
func (b *bench) drover(ctx context.Context, stdin string, args ...string) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("finding this program: %w", err)
	}
	cmd := b.lab.Exec(ctx, b.entry.Name, append([]string{self}, args...)...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("drover %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

func (b *bench) compare(ctx context.Context, duration time.Duration) (r Result, err error) {
	steady := func(what string) (Phase, error) {
		b.status(what)
		if err := task.Pause(ctx, warmUp); err != nil {
			return Phase{}, err
		}
		return b.measure(ctx, func() error { return task.Pause(ctx, duration) })
	}
	if r.Before, err = steady("measuring with one tier at each site"); err != nil {
		return r, err
	}
	b.status("drover rebalance --apply")
	if r.During, err = b.measure(ctx, func() error { return b.drover(ctx, "", "rebalance", "--apply") }); err != nil {
		return r, err
	}
	r.Moves = int(r.During.epochs - r.Before.epochs)
	r.After, err = steady("measuring the new placement")
	return r, err
}

// measure describes the time that during takes.
func (b *bench) measure(ctx context.Context, during func() error) (Phase, error) {
	before, err := b.crossSiteBytes(ctx)
	if err != nil {
		return Phase{}, err
	}
	b.load.take()
	start := time.Now()
	if err := during(); err != nil {
		return Phase{}, err
	}
	p := summarize(b.load.take())
	after, err := b.crossSiteBytes(ctx)
	if err != nil {
		return p, err
	}
	p.CrossSiteBytes, p.Seconds, p.Sites = after-before, time.Since(start).Round(time.Millisecond).Seconds(), map[string]string{}
	pods, err := b.api.ListPods(ctx, false)
	for _, pod := range pods {
		p.Sites[tierOf(pod)] = pod.Site
		p.epochs += pod.Epoch
	}
	return p, err
}

func (b *bench) crossSiteBytes(ctx context.Context) (bytes uint64, err error) {
	links, err := b.lab.WAN().Links(ctx)
	for _, link := range links {
		// What goes straight between the clients and another site has left the first one too.
		if ends := []string{link.From, link.To}; !slices.Contains(ends, lab.ClientSite) || !slices.Contains(ends, b.entry.Name) {
			bytes += link.Counters.Sent.Bytes
		}
	}
	return bytes, err
}
