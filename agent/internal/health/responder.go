package health

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/events"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

const (
	// How many pods move at once: off one node, and off all.
	movesPerNode = 4
	maxMoves     = 8
	// maxTargets is how many nodes are tried without a pause. Each attempt may freeze the pod.
	maxTargets = 3
	// The bounds of that pause.
	minRetry = 5 * time.Second
	maxRetry = 10 * time.Minute
)

// Responder acts on all nodes' alarms while this node is the coordinator. What the next one needs is in the committed state.
type Responder struct {
	Node      string
	Config    configs.Health
	Proposer  *cluster.Proposer
	Readiness func() cluster.Readiness
	Measured  func() state.Measurements
	Move      func(ctx context.Context, p state.Pod, node string) error
	Emit      func(events.Event)
	Log       *slog.Logger

	idleAt   uint64               // the index of a view that leaves nothing to do
	held     string               // as last reported
	since    map[string]time.Time // by node: when its alarms began, by this node's clock
	attempts map[string]*attempt  // by pod UID
	moves    sync.WaitGroup
	ended    chan outcome
}

// An attempt is the evacuation of one pod.
type attempt struct {
	pod     state.Pod
	target  string            // "" unless it is moving
	failed  map[string]string // by target: why
	pause   time.Duration
	retryAt time.Time
}

type outcome struct {
	*attempt
	err error
}

// Run responds until ctx ends.
func (r *Responder) Run(ctx context.Context) {
	r.attempts, r.ended = map[string]*attempt{}, make(chan outcome, maxMoves)
	defer r.moves.Wait()
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case o := <-r.ended:
			r.finish(o)
		case <-ticker.C:
		}
		v := r.Proposer.State.View()
		if self, _ := v.Node(r.Node); self.Server && v.Index() != r.idleAt {
			r.respond(ctx)
		}
	}
}

func (r *Responder) situation() situation {
	return situation{view: r.Proposer.State.View(), now: time.Now(), ready: r.Readiness(), config: r.Config}
}

func (r *Responder) respond(ctx context.Context) {
	s := r.situation()
	commands := undo(s.view)
	if len(commands) == 0 && !slices.ContainsFunc(s.view.Nodes(), state.Node.Alarmed) {
		r.idleAt = s.view.Index()
	}
	if s.coordinator() != r.Node {
		r.since, r.held = nil, ""
		return
	}
	nodes, held := s.alarmed()
	if held != "" {
		if nodes = nil; r.held == "" {
			r.Emit(events.Event{Type: events.Warning, Reason: "EvacuationsHeld", Message: held + ": no pod is moved"})
		}
	}
	// A node waits again after a hold, since a mesh-wide alarm doesn't end everywhere at once.
	since := map[string]time.Time{}
	for _, n := range nodes {
		if since[n.Name] = r.since[n.Name]; since[n.Name].IsZero() {
			since[n.Name] = s.now
		}
		commands = append(commands, s.precautions(n, s.now.Sub(since[n.Name]))...)
	}
	r.since, r.held = since, held
	maps.DeleteFunc(r.attempts, func(uid string, a *attempt) bool {
		p, _ := s.view.PodByUID(uid)
		return a.target == "" && (p.Node != a.pod.Node || since[p.Node].IsZero())
	})
	for _, n := range nodes {
		if n.Evacuation.Started && n.Cordoned {
			r.evacuate(ctx, s, n)
		}
	}
	for _, c := range commands {
		if err := r.Proposer.Change(ctx, "responding to an alarm", c); err != nil {
			r.Log.Warn("responding to an alarm", "command", c.Kind(), "err", err)
			return
		}
		r.announce(s.view, c)
	}
}

func (r *Responder) announce(v state.View, command state.Command) {
	switch c := command.(type) {
	case state.Protect:
		if p, _ := v.PodByUID(c.UID); !c.End {
			r.Emit(events.Event{Type: events.Normal, Reason: "Protecting", Pod: p.Name, Message: "it gets a standby, because " + p.Node + " has an alarm"})
		}
	case state.Evacuate:
		if !c.End {
			r.Emit(events.Event{Type: events.Warning, Reason: "Evacuating", Node: c.Node, Message: "the pods that opt in leave, because of an alarm"})
		}
	}
}

// evacuate starts as many moves off a node as the limits allow.
func (r *Responder) evacuate(ctx context.Context, s situation, n state.Node) {
	planned, fromNode := map[string]string{}, 0
	for uid, a := range r.attempts {
		if a.target != "" {
			if planned[uid] = a.target; a.pod.Node == n.Name {
				fromNode++
			}
		}
	}
	for _, p := range s.leaving(n) {
		if fromNode >= movesPerNode || len(planned) >= maxMoves {
			return
		}
		a := r.attempts[p.UID]
		if a == nil {
			a = &attempt{pod: p, failed: map[string]string{}}
			r.attempts[p.UID] = a
		}
		if a.target != "" || p.Migration != "" || s.now.Before(a.retryAt) {
			continue
		}
		if target := r.choose(s, p, a, planned); target != "" {
			a.target, planned[p.UID] = target, target
			fromNode++
			r.moves.Go(func() { r.ended <- outcome{a, r.Move(ctx, p, target)} })
		}
	}
}

// choose returns the best node without an alarm that has not been tried. After too many failures, it delays the next try.
func (r *Responder) choose(s situation, p state.Pod, a *attempt, planned map[string]string) string {
	req := state.Request{Pod: &p, Ready: s.ready, Planned: planned, Exclude: maps.Clone(a.failed), Measured: r.Measured()}
	for _, n := range s.view.Nodes() {
		if n.Alarmed() {
			req.Exclude[n.Name] = "it has an alarm"
		}
	}
	d := state.Schedule(s.view, req)
	if d.Node != "" && len(a.failed) < maxTargets {
		return d.Node
	}
	a.pause = min(max(2*a.pause, minRetry), maxRetry)
	a.retryAt = s.now.Add(a.pause)
	why := "no node took it"
	for _, f := range d.Nodes {
		if !f.Fits && f.Node != p.Node && len(why) < events.MaxText {
			why += fmt.Sprintf("; %s: %s", f.Node, f.Reasons[0])
		}
	}
	r.Emit(events.Event{Type: events.Warning, Reason: "EvacuationFailed", Pod: p.Name, Message: why, Series: p.Node})
	if d.Node == "" {
		clear(a.failed)
	}
	return d.Node
}

func (r *Responder) finish(o outcome) {
	if o.err != nil {
		e := api.AsError(o.err)
		if o.failed[o.target] = e.Why; len(e.Refusals) > 0 {
			o.failed[o.target] = e.Refusals[0].Reason
		}
	} else {
		message := fmt.Sprintf("moved to %s, because %s has an alarm", o.target, o.pod.Node)
		r.Emit(events.Event{Type: events.Normal, Reason: "Evacuated", Pod: o.pod.Name, Message: message})
	}
	o.target = ""
}
