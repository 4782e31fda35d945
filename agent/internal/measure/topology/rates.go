package topology

import (
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
)

const (
	// A transfer shows the link's rate if it has both minTransfer bytes and minTransferMS, or largeTransfer bytes. A shorter one
	// mostly shows buffers and slow start.
	minTransfer   = 1 << 20
	minTransferMS = 500
	largeTransfer = 16 << 20
	// rateSamples is how many moves a rate is the best of. A busy CPU or disk makes a move slower than its link, but never faster.
	rateSamples = 3
)

// Rates learns the rates of this node's links from its outgoing moves. It implements [observe.Observer].
type Rates struct {
	mu      sync.Mutex
	samples map[string][]float64 // bytes per second, by target
	running []*transfer
}

// transfer records one move.
type transfer struct {
	rates  *Rates
	target string
	best   float64
	slowed bool // by a bandwidth limit, or by another move from this node; guarded by rates.mu
}

// ObserveMove implements [observe.Observer].
func (r *Rates) ObserveMove(m observe.Move) observe.Recorder {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := &transfer{rates: r, target: m.To, slowed: m.Limited}
	for _, other := range r.running {
		t.slowed, other.slowed = true, true
	}
	r.running = append(r.running, t)
	return t
}

// To returns the bytes per second to a node, or 0.
func (r *Rates) To(node string) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.samples[node]) == 0 {
		return 0
	}
	return slices.Max(r.samples[node])
}

func (t *transfer) Event(e api.Event) {
	bytes, ms := e.BytesDone, e.MS
	if e.Round != nil {
		bytes, ms = e.Round.Bytes, e.Round.MS
	} else if e.State != api.StepDone {
		return
	}
	if bytes >= minTransfer && ms >= minTransferMS || bytes >= largeTransfer && ms > 0 {
		t.best = max(t.best, 1000*float64(bytes)/ms)
	}
}

func (t *transfer) End(observe.Result) {
	r := t.rates
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running = slices.DeleteFunc(r.running, func(other *transfer) bool { return other == t })
	recent := r.samples[t.target]
	if t.best == 0 || t.slowed && (len(recent) == 0 || t.best < slices.Max(recent)) { // a slowed move can only raise a known rate
		return
	}
	if r.samples == nil {
		r.samples = map[string][]float64{}
	}
	r.samples[t.target] = append(recent[max(0, len(recent)-rateSamples+1):], t.best)
}
