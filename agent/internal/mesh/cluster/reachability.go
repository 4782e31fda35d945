package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/internal/task"
)

const (
	// probeTick is the pause between two rounds of probes, and probesPerRound limits a round. So a large mesh costs no more.
	probeTick      = time.Second
	probesPerRound = 4
	// probeEvery is how often a node is probed, as long as the probes succeed.
	probeEvery = 15 * time.Second
	// probeTimeout is longer than the transport's own, whose error explains more.
	probeTimeout = 10 * time.Second
	// failuresToReport lets one probe fail while gossip has not yet noticed that a node is dead.
	failuresToReport = 2
)

// A Prober tests the connection to a node. The transport implements it.
type Prober interface {
	Probe(ctx context.Context, node string) error
}

// Reachability finds the nodes that gossip reports as alive, but that this node can't connect to. Gossip uses another port and
// smaller packets, and also hears of a node through others. An open connection proves nothing either, as its heartbeats are small.
type Reachability struct {
	prober Prober
	alive  func() []string

	mu     sync.Mutex
	probed map[string]probeResult // only nodes that are alive
}

type probeResult struct {
	due      time.Time // of the next probe
	failures int       // in a row
	err      error
}

// NewReachability watches the nodes that alive returns, once Run is called.
func NewReachability(prober Prober, alive func() []string) *Reachability {
	return &Reachability{prober: prober, alive: alive, probed: map[string]probeResult{}}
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

// Run probes until ctx ends.
func (r *Reachability) Run(ctx context.Context) {
	task.Sleep(ctx, probeTick) // gossip knows no node yet
	task.Loop{Every: probeTick}.Run(ctx, func(ctx context.Context) error {
		task.TellAll(ctx, r.due(), task.Bounds{Timeout: probeTimeout}, func(ctx context.Context, node string) error {
			r.record(node, r.prober.Probe(ctx, node)) // at once: a silent node must not delay the others' results
			return nil
		})
		return nil
	})
}

// due returns the nodes to probe now, those that have waited longest first.
func (r *Reachability) due() []string {
	nodes := r.alive()
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.probed, func(node string, _ probeResult) bool { return !slices.Contains(nodes, node) })
	nodes = slices.DeleteFunc(nodes, func(node string) bool { return time.Now().Before(r.probed[node].due) })
	slices.SortFunc(nodes, func(a, b string) int { return r.probed[a].due.Compare(r.probed[b].due) })
	return nodes[:min(len(nodes), probesPerRound)]
}

func (r *Reachability) record(node string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		r.probed[node] = probeResult{due: time.Now().Add(probeEvery)}
		return
	}
	r.probed[node] = probeResult{due: time.Now(), failures: r.probed[node].failures + 1, err: err}
}
