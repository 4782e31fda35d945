package quorum

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/state"
)

// An intent is the change of the Raft configuration that a node asks for.
type intent int

const (
	restart intent = iota + 1 // remove: the server has lost its disk
	leave                     // remove: the server has become a plain node
	enter                     // add without a vote
	vote                      // promote: it has caught up
)

// trailing is how many entries a server may lag and still count as caught up.
const trailing = 64

// joining is a server's request for a vote.
type joining struct {
	Node string `json:"node"`
	// Blank means that the server has no state, and doesn't run Raft.
	Blank bool `json:"blank,omitempty"`
	// Term and Applied are the position of its log.
	Term    uint64 `json:"term,omitempty"`
	Applied uint64 `json:"applied,omitempty"`
}

// A memberTracker holds the pending requests to join or leave the Raft configuration. It is not replicated: a node repeats its
// request until it is met.
type memberTracker struct {
	changed chan struct{} // signals a new request

	mu      sync.Mutex
	intents map[string]intent
	said    map[string]time.Time
	ready   map[string]time.Time // since when it has been caught up
	down    map[string]time.Time // since when it has not responded to this leader
}

func newMemberTracker() *memberTracker {
	return &memberTracker{
		changed: make(chan struct{}, 1), intents: map[string]intent{}, said: map[string]time.Time{},
		ready: map[string]time.Time{}, down: map[string]time.Time{},
	}
}

// observe records a node's request.
func (r *memberTracker) observe(node string, i intent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.intents[node], r.said[node] = i, time.Now()
	if _, was := r.ready[node]; i != vote {
		delete(r.ready, node)
	} else if !was {
		r.ready[node] = time.Now()
	}
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// answers records whether a node responds to this leader.
func (r *memberTracker) answers(node string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, was := r.down[node]; ok {
		delete(r.down, node)
	} else if !was {
		r.down[node] = time.Now()
	}
}

// lead resets the record of unresponsive nodes, for a new term.
func (r *memberTracker) lead() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.down)
}

// thresholds are the durations that the leader's decisions depend on.
type thresholds struct {
	intentTTL time.Duration // an older intent is dropped
	steady    time.Duration // how long a server must keep up before it votes, since a flapping voter causes elections
	dead      time.Duration // how long a server may be unresponsive before it counts as dead; 0 means forever
}

// membershipPlan collects the inputs of the leader's next decision.
func (r *memberTracker) membershipPlan(self string, v state.View, m members, t thresholds) membershipPlan {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := membershipPlan{
		self: self, members: m, in: map[string]intent{}, out: map[string]string{},
		down: map[string]bool{}, dead: map[string]string{},
	}
	for node, since := range r.down {
		a.down[node] = true
		if t.dead > 0 && time.Since(since) >= t.dead {
			a.dead[node] = fmt.Sprintf("it has not answered for %v", t.dead)
		}
	}
	for _, node := range slices.Concat(m.voters, m.joining) {
		if e, ok := v.Enrolment(node); ok && e.Removed {
			a.out[node] = "it was removed from the mesh"
		}
	}
	for node, i := range r.intents {
		n, _ := v.Node(node)
		switch {
		case time.Since(r.said[node]) > t.intentTTL:
			delete(r.intents, node)
			delete(r.ready, node)
		case i == restart && a.down[node]: // only if it really runs no Raft, so a delayed request does no harm
			a.out[node] = "it has lost its log"
		case i == leave && !n.Server:
			a.out[node] = "it is a plain node now"
		case (i == enter || i == vote) && n.Server:
			if a.in[node] = i; i == vote && r.said[node].Sub(r.ready[node]) < t.steady {
				a.in[node] = enter
			}
		}
	}
	return a
}
