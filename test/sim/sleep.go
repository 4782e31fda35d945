package sim

import (
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// An image is the memory of a sleeping pod. It stays the same when it moves.
type image struct{ resumed bool }

// doze puts the running pods of a node to sleep now and then. As in package sleeper, that needs no quorum.
func (a *agent) doze() {
	n := a.n
	n.w.d.timer(n.agent, n.w.d.between(time.Second, 6*time.Second), "doze", a.doze)
	for _, pod := range n.view().PodsAt(n.name) {
		c := n.host.find(pod.UID)
		if c == nil || n.w.healed || !a.free(pod, c) || !n.w.runs(n, c) {
			continue
		}
		a.busy[pod.UID], c.frozen, c.dozing = true, true, true
		n.w.d.timer(n.agent, n.w.d.between(50*time.Millisecond, time.Second), "sleep "+pod.Name, func() {
			delete(a.busy, pod.UID)
			if c.frozen, c.dozing = false, false; !n.host.disk.full {
				c.stored, c.wanted = new(image), false
				n.w.d.trace.note("%s puts %s to sleep", n.name, pod.Name)
			}
			a.changed()
		})
	}
}

// free reports whether the agent takes a copy for its own, and does nothing else with it.
func (a *agent) free(pod state.Pod, c *copied) bool {
	return a.synced && pod.Node == a.n.name && pod.Migration == "" && pod.Continues(c.epoch) && !a.busy[pod.UID] && !a.moving(pod.UID)
}

// tendSleep resumes a pod whose dump an earlier agent began, wakes one that is wanted, and tells the mesh.
func (a *agent) tendSleep(pod state.Pod, c *copied) {
	if c.dozing {
		c.frozen, c.dozing = false, false
	}
	if c.stored != nil && c.wanted {
		a.wake(pod, c)
	}
	if asleep := c.stored != nil; asleep == (pod.Sleep != nil) || a.reporting {
		return
	}
	report := state.ReportSleep{Node: a.n.name, UID: pod.UID, Epoch: pod.Epoch}
	if c.stored != nil {
		report.Sleep = &state.Sleep{Since: wallBegin}
	}
	a.reporting = true
	a.n.w.log.propose(a.n, report, 2*time.Second, func(state.Result, bool) { a.reporting = false })
}

// wake resumes a pod from its image. It is the last chance for a move that has not frozen the pod to leave it here.
func (a *agent) wake(pod state.Pod, c *copied) {
	n := a.n
	if !a.mayRun(pod) || pod.Node != n.name || !pod.Continues(c.epoch) || n.host.stopped[c.uid] && !n.fence.thaw(c.uid) {
		return
	}
	if c.stored.resumed {
		n.w.violated(ruleOnce, "%s wakes %s from an image that has run", n.name, pod.Name)
	}
	if c.move != "" {
		n.w.seen.add(wokeElsewhere)
	}
	if n.host.spec(c.uid).boots < n.host.boots {
		n.w.seen.add(wokeAfterReboot)
	}
	c.stored.resumed, c.stored = true, nil
	n.host.remember(c.uid, c.epoch)
	n.w.d.trace.note("%s wakes %s at epoch %d", n.name, pod.Name, c.epoch)
}

// ring lets a packet arrive for a sleeping copy. It cancels a move that has not come to the freeze.
func (w *world) ring(n *node, c *copied) {
	if c.wanted = true; n.mind == nil || !n.host.awake() {
		return
	}
	for _, x := range n.mind.moves {
		if pod, _ := n.view().Pod(c.pod); x.move.UID == c.uid && x.asleep && !x.over && !x.freezing && c.stored != nil {
			if n.mind.wake(pod, c); c.stored == nil {
				w.seen.add(wokeDuringMove)
				x.feed(decide.Cancelled{Why: "the pod has woken"})
			}
		}
	}
}

// planSleep has a sleeping pod sent whole, and handed over only when that is committed.
func (x *mover) planSleep() {
	if c := x.copy(); c != nil && c.stored != nil {
		x.asleep, x.move.Memory, x.move.Armable = true, decide.Memory{}, false
	}
}
