package state

import (
	"cmp"
	"slices"
	"time"
)

// A Loss is the leader's input to a failover decision.
type Loss struct {
	// Nodes are the nodes that the leader has declared lost.
	Nodes []string
	// Term is the leader's term, see [Reign].
	Term uint64
	At   time.Time
	// Ready is as in [Request]. It may be nil.
	Ready func(node string) (why string)
	// ReadyForRestart replaces Ready for a pod that can restart anywhere, and so can be choosier. It may be nil.
	ReadyForRestart func(node string) (why string)
	// Measured is as in [Request].
	Measured Measurements
}

// Stranded is a pod that can't be failed over yet, with the reason for the user.
type Stranded struct {
	Pod    string
	Reason string
}

// Failovers plans the failover of the lost nodes' pods. It returns one [Failover], [AbortAndFailover] or [FailoverUpdate] per pod,
// sorted by pod name. An armed migration first gets a [Disarm] for its target, or an [Abort] for its source. Pods that no node can take are stranded. Call it again after a change to reconsider the pods that got no command.
func Failovers(v View, l Loss) (commands []Command, stranded []Stranded) {
	d := failoverPlanner{Loss: l, view: v, planned: map[string]string{}, exclude: map[string]string{}}
	var pods []Pod
	for _, node := range slices.Compact(slices.Sorted(slices.Values(l.Nodes))) {
		d.exclude[node] = "it was given up: it does not renew its lease"
		pods = append(pods, v.PodsAt(node)...)
	}
	for _, pod := range v.awaitingPods() {
		if slices.Contains(l.Nodes, pod.Node) {
			pods = append(pods, Pod{Name: pod.Name, Node: pod.Node, Failover: FailoverStandby, Deleting: true})
		}
	}
	for _, g := range v.OpenMigrations() {
		if g.MayRunAtTarget() && slices.Contains(l.Nodes, g.Target) && !slices.Contains(l.Nodes, g.Source) {
			pod, _ := v.Pod(g.Pod)
			pods = append(pods, pod)
		}
	}
	slices.SortFunc(pods, func(a, b Pod) int { return cmp.Compare(a.Name, b.Name) })
	for _, pod := range pods {
		if !pod.NeedsLease() {
			continue
		}
		switch c, why := d.decide(pod); {
		case c != nil:
			commands = append(commands, c)
		case why != "":
			stranded = append(stranded, Stranded{pod.Name, why})
		}
	}
	return commands, stranded
}

// failoverPlanner plans the failovers of one Loss.
type failoverPlanner struct {
	Loss
	view    View
	planned map[string]string
	exclude map[string]string
}

func (d failoverPlanner) decide(pod Pod) (c Command, why string) {
	reason := "node " + pod.Node + " is lost: it has not renewed its lease"
	g, moving := d.view.Migration(pod.Migration)
	switch {
	case !g.MayRunAtTarget():
	case d.lost(g.Target):
		return Disarm{Migration: g.ID, Term: d.Term, At: d.At, Reason: "node " + g.Target + " is lost: it has not renewed its lease"}, ""
	case g.Recalled:
		return nil, ""
	default:
		return Abort{Migration: g.ID, Reason: reason}, ""
	}
	if moving && g.Phase == Activated && !d.lost(g.Source) {
		d.planned[pod.UID] = g.Source
		return AbortAndFailover{
			Migration: g.ID, UID: pod.UID, Epoch: pod.Epoch, From: pod.Node, To: g.Source, Term: d.Term, At: d.At, Reason: reason,
		}, ""
	}
	if d.view.updating(pod) && !pod.Stopped {
		return d.decideUpdate(pod)
	}
	if pod.Deleting || pod.Stopped {
		return nil, ""
	}
	to, checkpoint, why := d.place(pod)
	if why != "" {
		return nil, why
	}
	if moving {
		return AbortAndFailover{
			Migration: g.ID, UID: pod.UID, Epoch: pod.Epoch, From: pod.Node, To: to, Checkpoint: checkpoint, SourceLost: g.Phase == Activated,
			Term: d.Term, At: d.At, Reason: reason,
		}, ""
	}
	return Failover{UID: pod.UID, Epoch: pod.Epoch, From: pod.Node, To: to, Checkpoint: checkpoint, Term: d.Term, At: d.At, Reason: reason}, ""
}

func (d failoverPlanner) decideUpdate(pod Pod) (Command, string) {
	c := FailoverUpdate{Pod: pod.Name, UID: pod.UID, From: pod.Node, Term: d.Term, At: d.At}
	s, why := c.Standby(d.view)
	if s != nil && (d.lost(s.Node) || d.Ready != nil && d.Ready(s.Node) != "") {
		why = "the standby of its volumes is on " + s.Node + ", which is down too"
	}
	if why != "" {
		return nil, why + ": it waits for " + pod.Node
	}
	return c, ""
}

// lost reports whether a node is lost or was removed from the mesh.
func (d failoverPlanner) lost(node string) bool {
	_, known := d.view.Node(node)
	return !known || slices.Contains(d.Nodes, node)
}

// place chooses the pod's new node, and the standby to resume from ("" to restart from the image).
func (d failoverPlanner) place(pod Pod) (node, checkpoint, why string) {
	r := Request{Pod: &pod, Fresh: true, Ready: d.Ready, Planned: d.planned, Exclude: d.exclude, lost: d.Nodes, Measured: d.Measured, Recovery: true}
	if pod.Failover == FailoverStandby {
		if pod.Standby == nil || pod.Standby.Checkpoint == "" {
			return "", "", "there was no standby of it yet: it waits for " + pod.Node
		}
		r.Fresh, r.To, checkpoint = false, pod.Standby.Node, pod.Standby.Checkpoint
	} else if d.ReadyForRestart != nil {
		r.Ready = d.ReadyForRestart
	}
	decision := Schedule(d.view, r)
	if decision.Node == "" {
		return "", "", "no node can take it" + decision.reasons()
	}
	d.planned[pod.UID] = decision.Node
	return decision.Node, checkpoint, ""
}

// reasons lists why each node was rejected.
func (d Decision) reasons() (text string) {
	for i, fit := range d.Nodes {
		separator := "; "
		if i == 0 {
			separator = ": "
		}
		for _, reason := range fit.Reasons {
			text += separator + fit.Node + ": " + reason
			separator = ", "
		}
	}
	return text
}
