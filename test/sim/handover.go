package sim

import (
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// readyTimeout is how long a source waits for its target to be ready. Then it freezes the pod all the same.
const readyTimeout = 2 * time.Second

// freezeWhenReady lets the target arm the move while the pod still runs.
func (x *mover) freezeWhenReady(step decide.Step) {
	if !x.move.Armable {
		x.freezeWithGroup(step)
		return
	}
	n, id := x.a.n, x.move.ID
	x.prepared = func() {
		x.prepared = nil
		x.freezeWithGroup(step)
	}
	arm := !n.w.d.oneIn(5)
	n.w.net.send(n, x.peer, often, "ready "+id, func() {
		if target := x.peer.mind.mover(id + arriving); target != nil {
			target.feed(decide.Readied{Arm: arm})
		}
	})
	n.w.d.timer(n.agent, readyTimeout, "ready times out", x.hearPrepared)
}

func (x *mover) hearPrepared() {
	if x.prepared != nil {
		x.prepared()
	}
}

// handOver sends the last of what the target needs.
func (x *mover) handOver(step decide.Step) {
	x.agents(step, 0, 5*time.Millisecond, func() string {
		if x.stopping {
			return "it was stopped"
		}
		x.sendImages()
		return ""
	})
}

func (x *mover) sendImages() {
	id, image := x.move.ID, x.image
	x.listen()
	x.a.n.w.net.send(x.a.n, x.peer, once, "images of "+id, func() { x.peer.mind.receive(id, image) })
}

// note writes a step to the host's memory.
func (x *mover) note(step decide.Step) {
	n := x.a.n
	if n.w.strikes(100) {
		n.w.d.timer(n.agent, 0, "note", func() { x.feed(decide.RecordFailed{Step: step, Why: "out of memory"}) })
		return
	}
	n.host.notes[x.file] = append(n.host.notes[x.file], step)
	n.w.d.timer(n.agent, 0, "note", func() {
		x.feed(decide.Recorded{Step: step})
		x.a.accompany(x.move.Group)
	})
}

// noted returns what a restarted agent finds of a move's notes.
func (h *host) noted(file string) []decide.Step {
	if steps, ok := h.notes[file]; ok {
		return steps
	}
	return []decide.Step{decide.Rebooted}
}

// accompany tells the members of a group when all of them have been handed over to this node.
func (a *agent) accompany(group string) {
	g, _ := a.n.view().Group(group)
	if slices.ContainsFunc(g.Members, func(m state.GroupMember) bool {
		return !slices.Contains(a.n.host.notes[m.Migration+arriving], decide.Restore)
	}) {
		return
	}
	for _, m := range g.Members {
		if x := a.mover(m.Migration + arriving); x != nil {
			x.feed(decide.Accompanied{})
		}
	}
}

// runsEarly says that a copy may run although its node does not own the pod yet.
func (w *world) runsEarly(n *node, c *copied) bool {
	g, _ := w.log.view().Migration(c.move)
	return g.MayRunAtTarget() && g.Target == n.name && g.Epoch == c.epoch
}

// upsetHandover makes the worst of a move whose dump begins, and returns how much longer that takes. The target's Activate is held up, so
// the state can't tell where the pod is.
func (w *world) upsetHandover(x *mover) (late time.Duration) {
	source, target := x.a.n, x.peer
	target.gagged = w.d.now + w.d.between(5*time.Second, 25*time.Second)
	soon := func(within time.Duration, do func()) {
		w.d.timer(w.outside, w.d.between(0, within), "upset "+x.move.ID, do)
	}
	either := []*node{source, target}[w.d.IntN(2)]
	switch w.d.IntN(6) {
	case 0, 1:
		soon(1500*time.Millisecond, func() { w.loseHost(either) })
	case 2:
		soon(1500*time.Millisecond, func() { w.killAgent(either) })
	case 3: // the target has a new lease when the pod is handed over
		source.stall, target.gagged = w.d.now+20*time.Second, w.d.now+20*time.Second
		soon(0, func() { w.sleepFor(target, 10*time.Second, false) })
		return 15 * time.Second
	case 4:
		soon(time.Second, func() { w.cutFor(source, target) })
	case 5:
		target.stall = w.d.now + 2*time.Second
		w.d.timer(source.agent, w.d.between(0, 400*time.Millisecond), "cancel "+x.move.ID, func() { x.feed(decide.Cancelled{Why: "somebody cancelled the move"}) })
	}
	return 0
}
