package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/drover-mesh/drover/internal/task"
)

const (
	// probeTick is the pause between two rounds of probes, and probesPerRound limits a round.
	probeTick      = time.Second
	probesPerRound = 4
	// A probe takes about 10 KB. An idle node makes one each idleProbe, whatever the size of the mesh, and firstProbes at its start.
	idleProbe   = 10 * time.Minute
	firstProbes = 8
	// freshFor is how long a success stands, even if somebody asks.
	freshFor = 15 * time.Second
	// probeTimeout is longer than the transport's own, whose error explains more.
	probeTimeout = 10 * time.Second
	// failuresToReport lets one probe fail while gossip has not yet noticed that a node is dead.
	failuresToReport = 2
	// maxProbeBackOff is the longest wait after a failure.
	maxProbeBackOff = time.Minute
)

// A Prober tests the connection to a node. The transport implements it.
type Prober interface {
	Probe(ctx context.Context, node string) error
}

// A Path leads to a node that gossip reports as alive.
type Path struct {
	Node string
	// Needed means that this node must be able to use it at any moment. Such paths get half of the idle probes.
	Needed bool
	// Suspect means that the node reports trouble.
	Suspect bool
}

// Reachability finds the nodes that gossip reports as alive, but that this node can't connect to. Gossip uses another port and
// smaller packets, and also hears of a node through others. An open connection proves nothing either, as its heartbeats are small.
// The zero value is ready for use.
type Reachability struct {
	wake task.Signal

	mu     sync.Mutex
	probed map[string]probeResult // only nodes that are alive
}

type probeResult struct {
	at              time.Time
	failures        int // in a row
	err             error
	wanted, suspect bool
}

// Problem returns why a node can't be reached, or "" if nothing is known to be wrong.
func (r *Reachability) Problem(node string) string {
	r.mu.Lock()
	result := r.probed[node]
	r.mu.Unlock()
	if result.failures < failuresToReport {
		return ""
	}
	return result.err.Error()
}

// Check has the path to a node probed soon, outside the budget. It does not block.
func (r *Reachability) Check(node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if result, alive := r.probed[node]; alive && !result.wanted {
		result.wanted = true
		r.probed[node] = result
		r.wake.Notify()
	}
}

// Run probes until ctx ends. changed signals a change of the paths.
func (r *Reachability) Run(ctx context.Context, prober Prober, paths func() []Path, changed <-chan struct{}) {
	budget := rate.NewLimiter(rate.Every(idleProbe), firstProbes)
	loop := task.Loop{Wake: task.On(changed, r.wake.Watch(ctx)), Every: idleProbe, Rest: probeTick}
	loop.RunTimed(ctx, func(ctx context.Context) (again time.Duration, _ error) {
		nodes, more := r.due(paths(), budget)
		task.TellAll(ctx, nodes, task.Bounds{Timeout: probeTimeout}, func(ctx context.Context, node string) error {
			r.record(node, prober.Probe(ctx, node)) // at once: a silent node must not delay the others' results
			return nil
		})
		if more || len(nodes) > 0 {
			again = probeTick
		}
		return again, nil
	})
}

// due returns the nodes to probe now, and whether others wait for their turn.
func (r *Reachability) due(paths []Path, budget *rate.Limiter) (nodes []string, more bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, now, needed := r.probed, time.Now(), 0
	r.probed = map[string]probeResult{}
	for _, p := range paths {
		result := known[p.Node]
		result.wanted, result.suspect = result.wanted || p.Suspect != result.suspect, p.Suspect
		if r.probed[p.Node] = result; p.Needed {
			needed++
		}
	}
	urgency := func(p Path) float64 {
		age := min(now.Sub(r.probed[p.Node].at), idleProbe*time.Duration(2*len(paths))).Seconds()
		if p.Needed {
			return age * max(2, float64(len(paths))/float64(needed))
		}
		return age
	}
	slices.SortFunc(paths, func(a, b Path) int {
		return cmp.Or(cmp.Compare(urgency(b), urgency(a)), r.probed[a.Node].at.Compare(r.probed[b.Node].at))
	})
	for _, p := range paths {
		result := r.probed[p.Node]
		free := result.wanted || result.failures > 0
		if len(nodes) < probesPerRound && now.Sub(result.at) >= result.rest() && (free || budget.Allow()) {
			nodes = append(nodes, p.Node)
		} else {
			more = more || free
		}
	}
	return nodes, more
}

// rest is the least time until the next probe.
func (r probeResult) rest() time.Duration {
	switch {
	case r.failures > 0 && r.wanted:
		return 0
	case r.failures > 0:
		return min(time.Duration(r.failures-1)*probeTick, maxProbeBackOff)
	case r.wanted:
		return freshFor
	}
	return idleProbe
}

func (r *Reachability) record(node string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	result := probeResult{at: time.Now(), err: err, suspect: r.probed[node].suspect}
	if err != nil {
		result.failures = r.probed[node].failures + 1
	}
	r.probed[node] = result
}
