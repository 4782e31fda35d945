package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/drill/scenario"
	"github.com/drover-mesh/drover/internal/drilllab"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

const (
	podName = "redis"
	// beyondBuffers is more memory than a source can send while its target reads none: a stream buffers up to 16 MiB.
	beyondBuffers = 48 << 20
	// askAgain is for how long a move is asked for that can't even begin, as when the other end's agent has just been started anew
	// and this one has not noticed, or gossip still takes it for dead.
	askAgain = 5 * time.Second
	// electWithin is how long the servers may be without a leader.
	electWithin = 30 * time.Second
	// settleWithin is how long a healed mesh may take to serve the pod again, or to say honestly that it can't.
	settleWithin = 30 * time.Second
	// cleanWithin is how long what a pod has left may stay after it was removed.
	cleanWithin = 15 * time.Second
)

// trial is a case while it is tried.
type trial struct {
	testCase
	ground         *ground
	source, target string
	pod            api.Pod
	counter        *workload.Counter
	long           bool // see testCase.drill
}

// try tries a case on a whole mesh without pods, and leaves it so.
func (g *ground) try(ctx context.Context, c testCase, seed uint64) result {
	begun := time.Now()
	t := &trial{testCase: c, ground: g}
	r := t.result()
	if err := t.begin(ctx, seed, &r); err != nil {
		r.fail("it could not begin: %v", err)
		r.Dirty = true
		r.Seconds = time.Since(begun).Seconds()
		return r
	}
	t.run(ctx, &r)
	t.compare(ctx, &r)
	g.clear(ctx, &r)
	r.Seconds = time.Since(begun).Seconds()
	return r
}

// result is the case before it begins.
func (t *trial) result() result {
	r := result{Name: t.name(), Point: string(t.point), Fault: t.fault.name, logs: map[string]int64{}}
	for _, s := range t.ground.Sites() {
		if info, err := os.Stat(t.ground.AgentLog(s.Name)); err == nil {
			r.logs[s.Name] = info.Size()
		}
	}
	return r
}

// begin chooses who moves where, and starts the pod and its client.
func (t *trial) begin(ctx context.Context, seed uint64, r *result) error {
	g := t.ground
	if err := until(ctx, 60*time.Second, g.whole); err != nil {
		return err
	}
	leader, err := g.leader(ctx)
	if err != nil {
		return err
	}
	var names []string
	for _, s := range g.Sites() {
		if t.fault.name != "leader" || s.Name != leader { // a third server's death, not that of an end
			names = append(names, s.Name)
		}
	}
	dice := rand.New(rand.NewPCG(seed, 1))
	dice.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	t.source, t.target = names[0], names[1]
	r.From, r.To, r.Leader = t.source, t.target, leader
	t.long = dice.IntN(2) == 0
	redis := g.redis
	if t.fault.policy {
		redis = redis.WithFailover()
	}
	if t.pod, err = g.Run(ctx, redis, t.source); err != nil {
		return err
	}
	if t.asleep {
		return t.putToSleep(ctx)
	}
	if t.counter, err = drilllab.Count(ctx, g.Dialer(lab.ClientSite), t.pod); err != nil {
		return err
	}
	if t.point == "target.precopy" && t.arrives() {
		// A point holds only its own node. With little to send, the source would reach the freeze before the fault.
		return t.fill(ctx, beyondBuffers)
	}
	if r.Standby = dice.IntN(2) == 0; r.Standby {
		return t.replicate(ctx)
	}
	return nil
}

// putToSleep leaves the pod asleep, with a client that has counted once.
func (t *trial) putToSleep(ctx context.Context) (err error) {
	if t.counter, err = workload.NewCounter(ctx, t.ground.Dialer(lab.ClientSite), net.JoinHostPort(t.pod.Address, "6379")); err != nil {
		return err
	}
	if err = errors.Join(t.counter.Fill(ctx, 1<<20), t.counter.Once()); err == nil {
		_, err = t.ground.Client(t.source).SleepPod(ctx, podName)
	}
	if err != nil {
		return errors.Join(err, t.counter.Close())
	}
	return nil
}

// fill gives the pod more memory, over a connection of its own.
func (t *trial) fill(ctx context.Context, bytes int64) error {
	filler, err := workload.NewCounter(ctx, t.ground.Dialer(t.source), net.JoinHostPort(t.pod.Address, "6379"))
	if err != nil {
		return err
	}
	return errors.Join(filler.Fill(ctx, bytes), filler.Close())
}

// replicate has the target keep a standby of the pod, which the move then continues.
func (t *trial) replicate(ctx context.Context) error {
	source := t.ground.Client(t.source)
	err := until(ctx, 20*time.Second, func(ctx context.Context) error { // the target may have been struck a moment ago
		_, err := source.ReplicatePod(ctx, podName, &api.Standby{To: t.target, EveryS: 2})
		return err
	})
	if err != nil {
		return err
	}
	return until(ctx, 20*time.Second, func(ctx context.Context) error {
		p, err := source.GetPod(ctx, podName)
		if err == nil && (p.Standby == nil || p.Standby.Node != t.target) {
			err = fmt.Errorf("%s has no standby yet", t.target)
		}
		return err
	})
}

// run runs the case's drill, and judges the outcome from the host.
func (t *trial) run(ctx context.Context, r *result) {
	g := t.ground
	w := g.watch(t.pod.UID)
	defer func() {
		if doubled := w.stop(); len(doubled) > 0 {
			r.TwoRunning = append(r.TwoRunning, doubled...)
			r.fail("it ran at two places: %s", strings.Join(doubled, ", "))
		}
		r.Looks, r.LongestLook = w.looks, float64(w.longest.Microseconds())/1e3
	}()
	verdict, err := t.runDrill(ctx)
	if err != nil {
		r.fail("the drill did not start: %v", err)
		r.Dirty, r.over = true, true
		return
	}
	r.adopt(verdict)
	t.judge(ctx, r)
	if t.arrives() && r.At != "" && r.At != t.target {
		r.fail("the move did not continue: the pod is on %s, and the caller got: %s", r.At, r.Answer)
	}
}

func (t *trial) runDrill(ctx context.Context) (report.Report, error) {
	for begun := time.Now(); ; {
		verdict, err := drill.Run(ctx, t.ground.Place(), t.drill(t.target, t.long), drill.Options{})
		if err == nil || time.Since(begun) > askAgain || task.Pause(ctx, 200*time.Millisecond) != nil {
			return verdict, err
		}
	}
}

// adopt takes over the drill's verdict.
func (r *result) adopt(verdict report.Report) {
	// A link is nearly idle at the late points, so corruption may find no packet there.
	r.Hit = !slices.ContainsFunc(verdict.Faults, func(f report.Fault) bool {
		return !f.Hit && (f.Kind != scenario.Corruption || f.Started.IsZero())
	})
	for _, c := range verdict.Checks {
		if c.Passed || c.Name == "faults-hit" && r.Hit {
			continue
		}
		r.fail("%s: %s", c.Name, c.Detail)
		r.Dirty = true
		switch c.Name {
		case "single-copy":
			r.TwoRunning = append(r.TwoRunning, c.Detail)
		case "no-leaks":
			r.Leaks = append(r.Leaks, c.Detail)
		case "settled":
			r.Stuck = true
		}
	}
	if verdict.Stopped != "" {
		r.fail("the drill stopped: %s", verdict.Stopped)
	}
	for _, step := range verdict.Steps {
		r.Answer = cmp.Or(step.Error, "moved")
	}
	for _, f := range verdict.Faults {
		if !f.Ended.IsZero() {
			r.Settled = verdict.Ended.Sub(f.Ended).Seconds()
		}
	}
}
