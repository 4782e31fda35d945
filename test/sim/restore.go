package sim

import (
	"bytes"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/drover-mesh/drover/state"
)

// at returns the view of a node that has heard of the log up to an index.
func (l *log) at(index uint64) state.View {
	return l.views[sort.Search(len(l.views), func(i int) bool { return l.views[i].Index() > index })-1]
}

// forgotten says that an entry was lost with the servers. What still tells of it comes on a connection that has ended.
func (l *log) forgotten(index uint64) bool { return l.at(index).Index() != index }

// doom hides the progress of a move from all nodes but its target. The servers are lost when the pod resumes there.
func (x *mover) doom() {
	x.doomed = true
	for _, n := range x.a.n.w.nodes {
		if n != x.a.n {
			n.stall = n.w.d.now + 20*time.Second
		}
	}
}

// loseServers also makes one node forget what it has heard.
func (w *world) loseServers(with *node) {
	w.d.timer(w.outside, w.d.between(0, 200*time.Millisecond), "disaster", func() {
		w.killAgent(with)
		w.log.lose()
	})
}

// lose ends the log. Nothing is committed until somebody restores the mesh.
func (l *log) lose() {
	if l.lost {
		return
	}
	l.w.d.trace.note("all servers lose their logs")
	if l.leader != nil {
		l.depose("is lost")
	}
	l.lost, l.tails = true, nil
	l.w.d.timer(l.clerk, l.w.d.between(2*time.Second, 15*time.Second), "mesh restore", l.restore)
}

// restore continues from the newest state that any node reports. An agent saves its state within a second of a change. The model
// lets it die in that second only after an Arm or an activation: any other entry that a node has heard of is kept.
func (l *log) restore() {
	w, reported := l.w, uint64(0)
	for _, n := range w.nodes {
		if !n.alive() {
			w.d.timer(l.clerk, time.Second, "mesh restore", l.restore)
			return
		}
		reported = max(reported, n.index, n.host.lastState)
	}
	for l.view().Index() > reported {
		kind := l.history[len(l.history)-1].Command.Kind()
		if heard := l.view().Index() <= l.heard; heard && !slices.Contains([]state.Kind{state.KindArm, state.KindActivate, state.KindAdvanceMember}, kind) {
			break
		} else if heard {
			w.seen.add(restoreForgot)
		}
		l.views, l.history = l.views[:len(l.views)-1], l.history[:len(l.history)-1]
	}
	newest := l.view()
	v := state.Rebuild{Backup: newest, Newest: newest, Server: state.Enrolment{Node: "spare"}, At: wallBegin.Add(w.d.now)}.View()
	var snapshot bytes.Buffer
	l.machine = state.New()
	if err := v.Snapshot(&snapshot); err != nil || l.machine.Restore(&snapshot) != nil {
		w.violated(ruleSteps, "the restored state can't be stored")
	}
	l.views, l.history = append(l.views, v), append(l.history, committed{Command: state.Reign{}})
	for _, pod := range v.Pods() {
		w.epochs[pod.UID] = pod.Epoch
		maps.DeleteFunc(w.owners, func(o owned, _ string) bool { return o.uid == pod.UID && o.epoch > pod.Epoch })
	}
	l.lost, l.tails = false, nil
	w.seen.add(meshRestored)
	w.d.trace.note("the mesh is restored from index %d", newest.Index())
}
