package sim

import (
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// groupWait is how long a member waits for the others before it fails. It is shorter than in an agent, so that a run has more moves.
const groupWait = 8 * time.Second

// beginGroup has a node coordinate a move of all pods. It may die or give up at any time, and some members may never start.
func (w *world) beginGroup(coordinator *node) {
	w.moves++
	c := state.CreateGroup{Group: fmt.Sprintf("g-%d", w.moves)}
	for _, client := range w.clients {
		c.Pods = append(c.Pods, client.pod)
	}
	w.log.propose(coordinator, c, time.Second, func(r state.Result, _ bool) {
		if !r.OK {
			return
		}
		var to *node
		for _, name := range c.Pods {
			if pod, _ := coordinator.view().Pod(name); to == nil || !w.together {
				to = w.otherThan(pod.Node)
			}
			w.askOwner(name, to, c.Group)
		}
		w.d.timer(coordinator.agent, w.d.between(0, 3*groupWait), "cancel "+c.Group, func() {
			w.log.propose(coordinator, state.AbortGroup{Group: c.Group, Reason: "cancelled"}, time.Second, func(state.Result, bool) {})
		})
	})
}

// reunite moves a pod to the first one, and reports whether any was elsewhere.
func (w *world) reunite() bool {
	pods := w.log.view().Pods()
	for _, pod := range pods {
		if pod.Node != pods[0].Node {
			w.askOwner(pod.Name, w.node(pods[0].Node), "")
			return true
		}
	}
	return false
}

// otherThan returns a random node with another name.
func (w *world) otherThan(name string) *node {
	if n := w.nodes[1+w.d.IntN(len(w.nodes)-1)]; n.name != name {
		return n
	}
	return w.nodes[0]
}

// freezeWithGroup freezes the pod when all members of its group are ready.
func (x *mover) freezeWithGroup(step decide.Step) {
	if x.move.Group == "" {
		x.freeze(step)
		return
	}
	n, d := x.a.n, x.a.n.w.d
	n.w.log.propose(n, state.AdvanceMember{Migration: x.move.ID, Node: n.name, Stage: state.MemberReady}, groupWait, func(state.Result, bool) {})
	until := d.now + groupWait
	var poll func()
	poll = func() {
		switch g, known := n.view().Group(x.move.Group); {
		case x.stopping || d.now > until:
			x.end(step, "the group is not ready")
		case known && len(g.Behind(state.MemberReady)) == 0:
			x.freeze(step)
		default:
			d.timer(n.agent, 100*time.Millisecond, "wait for "+x.move.Group, poll)
		}
	}
	d.timer(n.agent, 0, "wait for "+x.move.Group, poll)
}

// checkGroups requires that all migrations of a group are undecided, or all aborted, or all were activated.
func (w *world) checkGroups() {
	decisions := map[string]state.MigrationPhase{}
	for _, m := range w.log.view().Migrations() {
		if m.Group == "" {
			continue
		}
		decision := m.Phase
		if !m.TargetLost.IsZero() {
			decision = state.Aborted
		} else if decision != state.Reserved && decision != state.Aborted {
			decision = state.Activated
		}
		if other, ok := decisions[m.Group]; ok && other != decision {
			w.violated(ruleGroup, "%s is %s, and another member of group %s is %s", m, decision, m.Group, other)
		}
		decisions[m.Group] = decision
	}
}
