package alarms

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/task"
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
	// inventoryLife is how long one list of the kubelets' pods is used while nothing is committed.
	inventoryLife = 15 * time.Second
	// recheck is how often an alarm is looked at again. Its waits end, and nodes come and go, without a commit.
	recheck = time.Second
	// rest keeps a burst of commits from causing a scan of the pods for each.
	rest = 250 * time.Millisecond
)

// Responder acts on all nodes' alarms while this node is the coordinator. What the next one needs is in the committed state.
type Responder struct {
	Node      string
	Config    configs.Health
	Proposer  *cluster.Proposer
	Readiness func() cluster.Readiness
	Measured  func() state.Measurements
	Measurer  *cluster.Measurer
	// WithKubelets adds the pods that only their kubelets know.
	WithKubelets func(context.Context, state.View) state.View
	// Move moves one pod, or several as a group.
	Move func(context.Context, []group.Member) error
	Emit func(events.Event)
	Log  *slog.Logger

	idleAt      uint64               // the index of a view that leaves nothing to do
	held        string               // as last reported
	since       map[string]time.Time // by node: when its alarms began, by this node's clock
	attempts    map[string]*attempt  // by pod UID
	listed      state.View           // with the kubelets' pods
	listedAt    time.Time
	listedIndex uint64
	moves       sync.WaitGroup
	ended       chan outcome
	wake        task.Signal // follows each send to ended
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
	attempts []*attempt
	err      error
}

// Run responds until ctx ends.
func (r *Responder) Run(ctx context.Context) {
	r.attempts, r.ended = map[string]*attempt{}, make(chan outcome, maxMoves)
	defer r.moves.Wait()
	loop := task.Loop{
		Wake: task.On(r.Proposer.Watch(ctx), r.wake.Watch(ctx)), Rest: rest, Failed: task.LogOnce(r.Log.Warn, "responding to an alarm"),
	}
	loop.RunTimed(ctx, func(ctx context.Context) (time.Duration, error) {
		for len(r.ended) > 0 {
			o := <-r.ended
			for _, a := range o.attempts {
				r.finish(a, o.err)
			}
		}
		v := r.Proposer.View()
		if self, _ := v.Node(r.Node); !self.Server || v.Index() == r.idleAt {
			return 0, nil
		}
		s := r.situation()
		if s.coordinator() == r.Node {
			return r.respond(ctx, s)
		}
		if r.since, r.held = nil, ""; slices.ContainsFunc(v.Nodes(), state.Node.Alarmed) {
			return recheck, nil // this server may have to take over
		}
		return 0, nil
	})
}

func (r *Responder) situation() situation {
	return situation{view: r.Proposer.View(), now: time.Now(), ready: r.Readiness(), config: r.Config}
}

func (r *Responder) respond(ctx context.Context, s situation) (again time.Duration, _ error) {
	commands := undo(s.view)
	if len(commands) == 0 && !slices.ContainsFunc(s.view.Nodes(), state.Node.Alarmed) {
		r.idleAt = s.view.Index()
	}
	nodes, held := s.alarmed()
	if held != "" {
		if nodes = nil; r.held == "" {
			r.Emit(events.Event{Type: events.Warning, Reason: "EvacuationsHeld", Message: held + ": no pod is moved"})
		}
	}
	if slices.ContainsFunc(nodes, func(n state.Node) bool { return n.Kubernetes != nil && slices.ContainsFunc(n.Alarms, s.urgent) }) {
		s.view = r.list(ctx, s.view)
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
			return 0, fmt.Errorf("%s: %w", c.Kind(), err)
		}
		r.announce(s.view, c)
	}
	return recheck, nil
}

// list spares the API servers, because an alarm can last for days.
func (r *Responder) list(ctx context.Context, v state.View) state.View {
	if v.Index() != r.listedIndex || time.Since(r.listedAt) > inventoryLife {
		r.listed, r.listedIndex, r.listedAt = r.WithKubelets(ctx, v), v.Index(), time.Now()
	}
	return r.listed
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
	leaving, busy := s.leaving(n), func(p state.Pod) bool { return planned[p.UID] != "" || p.Migration != "" }
	for _, p := range leaving {
		if fromNode >= movesPerNode || len(planned) >= maxMoves {
			return
		}
		if busy(p) || s.now.Before(r.attemptOf(p).retryAt) {
			continue
		}
		members := r.choose(s, p, slices.DeleteFunc(slices.Clone(leaving), busy), planned)
		var attempts []*attempt
		for _, m := range members {
			a := r.attemptOf(m.Pod)
			a.target, a.retryAt, planned[m.Pod.UID] = m.Target, r.attemptOf(p).retryAt, m.Target
			attempts = append(attempts, a)
		}
		if fromNode += len(members); len(members) > 0 {
			r.moves.Go(func() {
				r.ended <- outcome{attempts, r.Move(ctx, members)}
				r.wake.Notify()
			})
		}
	}
}

func (r *Responder) attemptOf(p state.Pod) *attempt {
	if r.attempts[p.UID] == nil {
		r.attempts[p.UID] = &attempt{pod: p, failed: map[string]string{}}
	}
	return r.attempts[p.UID]
}

// choose places a pod, and those of free that must go with it, on the best nodes without an alarm that have not been tried. After too
// many failures, it delays the next try.
func (r *Responder) choose(s situation, p state.Pod, free []state.Pod, planned map[string]string) []group.Member {
	a := r.attemptOf(p)
	req := state.Request{Pod: &p, Ready: r.Measurer.ForArrivals(s.ready), Planned: planned, Exclude: maps.Clone(a.failed), Measured: r.Measured()}
	for _, n := range s.view.Nodes() {
		if mayFail(n) {
			req.Exclude[n.Name] = "it has an alarm"
		}
	}
	d := state.Schedule(s.view, req)
	members := []group.Member{{Pod: p, Target: d.Node}}
	if d.Node == "" {
		members = group.Together(s.view, p, free, req)
	}
	if members != nil && len(a.failed) < maxTargets {
		return members
	}
	a.pause = min(max(2*a.pause, minRetry), maxRetry)
	a.retryAt = s.now.Add(a.pause)
	why := "no node took it" + heldBy(s.view, p)
	for _, f := range d.Nodes {
		if !f.Fits && f.Node != p.Node && len(why) < events.MaxText {
			why += fmt.Sprintf("; %s: %s", f.Node, f.Reasons[0])
		}
	}
	r.Emit(events.Event{Type: events.Warning, Reason: "EvacuationFailed", Pod: p.Name, Message: why, Series: p.Node})
	if members == nil {
		clear(a.failed)
	}
	return members
}

// heldBy names the pods of p's node that are tied to it and don't opt in.
func heldBy(v state.View, p state.Pod) string {
	var names []string
	for _, other := range group.Partners(v, p, v.PodsAt(p.Node)) {
		if !v.Policy(other.Name).Evacuate {
			names = append(names, other.Name)
		}
	}
	if names == nil {
		return ""
	}
	command := "drover node drain " + p.Node
	if p.Kubernetes != nil {
		command = "kubectl drover migrate -l SELECTOR --together"
	}
	return fmt.Sprintf("; it is tied to %s: %s also moves pods that don't opt in", strings.Join(names, ", "), command)
}

func (r *Responder) finish(a *attempt, err error) {
	if err != nil {
		e := api.AsError(err)
		if a.failed[a.target] = e.Why; len(e.Refusals) > 0 {
			a.failed[a.target] = e.Refusals[0].Reason
		}
	} else {
		message := fmt.Sprintf("moved to %s, because %s has an alarm", a.target, a.pod.Node)
		r.Emit(events.Event{Type: events.Normal, Reason: "Evacuated", Pod: a.pod.Name, Message: message})
	}
	a.target = ""
}
