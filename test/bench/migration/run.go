package migration

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/lab"
)

// warmUp is for how long the load goes on before a move, and after it.
const warmUp = 2 * time.Second

// run measures one move, and what it is compared with.
func (b *bench) run(ctx context.Context, n int, manifest []byte) (r Trial, err error) {
	r = newTrial()
	if p := b.work.plain(floorMemory); p != nil {
		b.Status(b.at(n, "measuring the floor: dump and restore of 8 MiB on one host"))
		if r.FloorMS, err = b.floor(ctx, *p); err != nil {
			return r, fmt.Errorf("measuring the floor: %w", err)
		}
	}
	if b.Mode == modePreCopy || b.Mode == modeHybrid {
		if r.Throughput, err = b.throughput(ctx, n, manifest); err != nil {
			return r, fmt.Errorf("measuring the throughput during rounds: %w", err)
		}
	}
	err = b.withPod(ctx, n, manifest, func(p api.Pod, g guest) error { return b.measure(ctx, n, p, g, way{source, target}, &r) })
	if err != nil {
		return r, err
	}
	for _, other := range b.rivals {
		b.Status(b.at(n, "the same by "+other.name()))
		one, err := b.compete(ctx, n, other)
		if err != nil {
			return r, fmt.Errorf("moving by %s: %w", other.name(), err)
		}
		r.Against = append(r.Against, one)
	}
	return r, nil
}

// way is that of a move, from one site to another.
type way struct{ from, to string }

// toAndFro moves one pod as often as there are runs. Its clients keep their connections.
func (b *bench) toAndFro(ctx context.Context, manifest []byte) (all []Trial, err error) {
	err = b.withPod(ctx, 0, manifest, func(p api.Pod, g guest) error {
		for n, w := 0, (way{source, target}); n < b.Runs; n, w = n+1, (way{w.to, w.from}) {
			r := newTrial()
			if err := b.measure(ctx, n, p, g, w, &r); err != nil {
				return fmt.Errorf("move %d of %d: %w", n+1, b.Runs, err)
			}
			all = append(all, r)
			b.Ran(n+1, r)
		}
		return nil
	})
	return all, err
}

func (b *bench) at(n int, what string) string {
	return fmt.Sprintf("run %d of %d: %s", n+1, b.Runs, what)
}

// withPod runs a pod at the source, fills it, and removes it when do is through.
func (b *bench) withPod(ctx context.Context, n int, manifest []byte, do func(api.Pod, guest) error) (err error) {
	p, err := b.client.RunPod(ctx, manifest, source)
	if err != nil {
		return err
	}
	defer func() {
		if ctx.Err() == nil { // or else it goes with the lab
			err = errors.Join(err, b.removePod(ctx, p.Name), b.removeVolumes(ctx))
		}
	}()
	b.Status(b.at(n, fmt.Sprintf("filling %d MiB", b.Memory>>20)))
	g, err := b.work.open(ctx, place{
		pod: p.Name, addr: p.Address, near: b.lab.Dialer(source), client: b.lab.Dialer(lab.ClientSite), seed: b.Seed + uint64(n),
	}, b.Memory)
	if err != nil {
		return err
	}
	defer g.close()
	return do(p, g)
}

// removePod removes a pod, which may just be on its way back from a move that was cancelled.
func (b *bench) removePod(ctx context.Context, name string) error {
	limit, cancel := context.WithTimeout(ctx, time.Minute) // a pod that ignores SIGTERM takes 30 s
	defer cancel()
	for {
		err := b.client.RemovePod(limit, name)
		if err == nil || !slices.Contains([]api.Code{api.FailedPrecondition, api.Unavailable}, api.AsError(err).Code) || task.Pause(limit, 200*time.Millisecond) != nil {
			return err
		}
	}
}

// removeVolumes removes what pods have left behind: the next begins anew.
func (b *bench) removeVolumes(ctx context.Context) error {
	all, err := b.client.ListVolumes(ctx)
	for _, v := range all {
		err = errors.Join(err, b.client.RemoveVolume(ctx, v.Name))
	}
	return err
}

// measure moves the pod under load.
func (b *bench) measure(ctx context.Context, n int, p api.Pod, g guest, w way, r *Trial) (err error) {
	if r.UniqueBytes, err = b.uniqueBytes(p, w.from); err != nil {
		return err
	}
	clients := startClients(ctx, g, b.Writes)
	defer func() { err = errors.Join(err, clients.end(), context.Cause(ctx)) }()
	b.Status(b.at(n, fmt.Sprintf("%.0f overwrites a second, and the probe", b.Writes)))
	if err := clients.settle(ctx); err != nil {
		return err
	}
	if b.Forecast {
		if r.ForecastMS, err = b.forecast(ctx, p.Name, w.to); err != nil {
			return err
		}
	}
	memory, err := watchPeaks(ctx, b.lab, source, target)
	if err != nil {
		return err
	}
	defer memory.stop()
	sent, err := b.carried(ctx, w)
	if err != nil {
		return err
	}
	clients.probe.reset()
	begun := time.Now()
	report, err := b.moveUnderCut(ctx, p.Name, w)
	at := w.to
	if failed := api.AsError(err); b.OnDivergence == answerFail && failed != nil && failed.Code == api.Aborted { // as was asked for
		r.Undone, at = failed.Why, w.from
		report, err = api.Report{TotalMS: api.Milliseconds(time.Since(begun)), Steps: []api.Step{}}, nil
	}
	if err != nil {
		return err
	}
	if err := clients.probe.await(ctx, 3); err != nil {
		return fmt.Errorf("the probe's connection after the move: %w", err)
	}
	r.ClientGapMS = api.Milliseconds(clients.probe.gap())
	r.take(report)
	now, err := b.carried(ctx, w)
	if err != nil {
		return err
	}
	r.WireBytes = int64(now - sent)
	if r.Undone != "" { // of which there is no report
		r.BytesSent = r.WireBytes
	}
	if r.AgentPeakRSS, r.AgentPeakOwn, err = memory.largest(); err != nil {
		return err
	}
	if err := clients.settle(ctx); err != nil {
		return err
	}
	if err := clients.end(); err != nil {
		return fmt.Errorf("a client's connection: %w", err)
	}
	r.TCPSurvived = true
	b.Status(b.at(n, "verifying all that was acknowledged"))
	v, err := g.verify(ctx, b.lab.Dialer(at))
	if err != nil {
		return fmt.Errorf("verifying: %w", err)
	}
	r.CheckedKeys, r.WrongKeys, r.Lost = v.Checked, v.Wrong, v.Lost
	return nil
}

// take copies what a report says.
func (r *Trial) take(report api.Report) {
	r.DowntimeMS, r.TotalMS, r.Steps = report.DowntimeMS, report.TotalMS, report.Steps
	r.BytesSent, r.FrozenBytes, r.Handover = report.BytesSent, report.FrozenBytes, report.Handover
	r.Rounds, r.SlowdownMS, r.LowestCPU = report.Rounds, report.ThrottledMS, report.LowestCPUPct
	if report.MemoryBytes > 0 {
		r.UniqueBytes = report.MemoryBytes
	}
}

// moveUnderCut moves the pod, and cuts the link meanwhile if that was asked for.
func (b *bench) moveUnderCut(ctx context.Context, pod string, w way) (api.Report, error) {
	if b.Cut == 0 {
		return b.migrate(ctx, pod, w.to, b.Screen)
	}
	shown := newCutter(b.Screen, b.lab.WAN(), b.Cut)
	report, err := b.migrate(ctx, pod, w.to, shown)
	if healed := shown.end(); err == nil {
		err = healed
	}
	return report, err
}

// migrate moves the pod to a site.
func (b *bench) migrate(ctx context.Context, pod, to string, shown api.Progress) (api.Report, error) {
	return b.client.Migrate(ctx, pod, to, api.MoveOptions{Mode: b.Mode, OnDivergence: b.OnDivergence}, shown)
}

// forecast returns the downtime that a dry run expects, in milliseconds.
func (b *bench) forecast(ctx context.Context, pod, to string) (float64, error) {
	dry, err := b.client.Preflight(ctx, pod, to, api.MoveOptions{Mode: b.Mode, OnDivergence: b.OnDivergence})
	if err != nil {
		return 0, fmt.Errorf("the dry run: %w", err)
	}
	if dry.Forecast == nil {
		return 0, fmt.Errorf("the dry run has no forecast: %s", strings.Join(dry.Warnings, "; "))
	}
	return dry.Forecast.DowntimeMS, nil
}

// uniqueBytes looks at the pod just before it moves, should the report of the move not say: the workloads neither grow nor shrink, and to read all of their memory
// while they are frozen would be seen in what is measured.
func (b *bench) uniqueBytes(p api.Pod, site string) (int64, error) {
	root, err := b.lab.Path(site, "/sys/fs/cgroup")
	if err != nil {
		return 0, err
	}
	found, err := filepath.Glob(filepath.Join(root, "*", "pods", p.UID))
	if err == nil && len(found) == 0 { // no hierarchy a controller: cgroup v2
		found, err = filepath.Glob(filepath.Join(root, "pods", p.UID))
	}
	if err != nil || len(found) == 0 {
		return 0, errors.Join(fmt.Errorf("the cgroup of pod %s isn't below %s", p.Name, root), err)
	}
	return unique(found[0])
}

// carried is what the network has carried that way, in bytes of IP packets.
func (b *bench) carried(ctx context.Context, w way) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	links, err := b.lab.WAN().Links(ctx)
	if err != nil {
		return 0, err
	}
	for _, link := range links {
		if link.From == w.from && link.To == w.to {
			return link.Counters.Sent.Bytes, nil
		}
	}
	return 0, fmt.Errorf("the network has no link from %s to %s", w.from, w.to)
}
