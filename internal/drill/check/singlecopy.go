package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/task"
)

// collectInterval bounds how late two copies are noticed, and how much evidence a node loses with its power.
const collectInterval = 500 * time.Millisecond

// SingleCopy checks that the pod never runs on two nodes at once. Each node records when the pod runs there, so a node that
// was cut off is judged later. The nodes' clocks need not agree.
func SingleCopy(t Target) Check {
	return &singleCopy{target: t, clocks: map[string]clock{}, runs: map[runID]run{}}
}

type singleCopy struct {
	target   Target
	stop     context.CancelFunc
	watchers sync.WaitGroup

	mu     sync.Mutex
	clocks map[string]clock
	runs   map[runID]run
}

type runID struct {
	node string
	from int64 // by the node's clock
}

// run is a period, by the local clock, in which the pod certainly ran on a node.
type run struct {
	node        string
	from, until time.Time
	reported    time.Time     // until, by the node's clock
	margin      time.Duration // how much longer the run may have been at either end
}

func (*singleCopy) Name() string { return "single-copy" }

func (c *singleCopy) Start(ctx context.Context, fail func(error)) error {
	first, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err := task.Poll(first, pollInterval, func(ctx context.Context) error {
		err := c.target.eachNode(ctx, c.collect)
		if err == nil && len(c.runs) == 0 && c.target.Pod.Phase != api.PodSleeping {
			return errors.New("no node sees the pod's processes running")
		}
		return err
	})
	if err := errors.Join(err, c.overlap()); err != nil {
		return err
	}
	ctx, c.stop = context.WithCancel(ctx)
	var once sync.Once
	for i := range c.target.Nodes { // separately, so that a node that is cut off does not delay the others
		c.watchers.Go(func() {
			for task.Sleep(ctx, collectInterval) {
				look, cancel := context.WithTimeout(ctx, lookTimeout)
				_ = c.collect(look, i) // Finish insists on an answer
				cancel()
				if err := c.overlap(); err != nil {
					once.Do(func() { fail(err) })
				}
			}
		})
	}
	return nil
}

func (c *singleCopy) Finish(ctx context.Context) report.Check {
	c.stop()
	c.watchers.Wait()
	err := task.Poll(ctx, pollInterval, func(ctx context.Context) error { return c.target.eachNode(ctx, c.collect) })
	var margin time.Duration
	for _, r := range c.runs {
		margin = max(margin, r.margin)
	}
	return Verdict(c.Name(), "never on two nodes at once; clocks compared to within "+report.Duration(margin), cmp.Or(c.overlap(), err))
}

// collect adds a node's runs. Each time is converted only once, so a clock that is set later does not shift old runs.
func (c *singleCopy) collect(ctx context.Context, i int) error {
	node, sent := c.target.Nodes[i], time.Now()
	seen, err := c.target.inspect(ctx, node)
	if err != nil {
		return err
	}
	if seen.GetNow() == nil {
		return errors.New("the node did not report its clock")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := seen.GetNow().AsTime()
	offset := c.clocks[node].refine(sent, now, time.Now())
	c.clocks[node] = offset
	for _, period := range seen.GetRuns() {
		from, until := period.GetFrom().AsTime(), period.GetUntil().AsTime()
		id := runID{node, from.UnixNano()}
		r, known := c.runs[id]
		if !known {
			r = run{node: node, from: from.Add(drift(now.Sub(from)) - offset.least)}
		}
		if !until.Equal(r.reported) {
			r.until, r.reported = until.Add(-drift(now.Sub(until))-offset.most), until
			r.margin = max(r.margin, offset.most-offset.least)
		}
		c.runs[id] = r
	}
	return nil
}

// overlap describes the first time at which the pod certainly ran on two nodes: each run began before the other ended.
func (c *singleCopy) overlap() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	runs := slices.SortedFunc(maps.Values(c.runs), func(a, b run) int { return a.from.Compare(b.from) })
	for i, a := range runs {
		for _, b := range runs[i+1:] {
			if !b.from.Before(a.until) {
				break
			}
			if a.node != b.node && a.from.Before(b.until) {
				length := max(0, min(a.until.Sub(b.from), b.until.Sub(b.from)))
				return fmt.Errorf("the pod ran on both %s and %s at %s, for at least %s",
					a.node, b.node, b.from.Format("15:04:05.000 MST"), report.Duration(length))
			}
		}
	}
	return nil
}

// clock bounds how far a node's clock is ahead of the local one.
type clock struct {
	least, most time.Duration
	measured    time.Time
}

// refine adds that the node's clock showed remote at some time between sent and received.
func (c clock) refine(sent, remote, received time.Time) clock {
	fresh := clock{remote.Sub(received), remote.Sub(sent), received}
	slack := drift(received.Sub(c.measured))
	both := clock{max(fresh.least, c.least-slack), min(fresh.most, c.most+slack), received}
	if c.measured.IsZero() || both.least > both.most { // a clock was set
		return fresh
	}
	return both
}

// drift is how far a clock may stray in the given time. The kernel corrects its frequency by at most 500 ppm; see adjtimex(2).
func drift(elapsed time.Duration) time.Duration { return elapsed.Abs() / 2000 }
