package state

import (
	"cmp"
	"slices"
	"time"
)

// A Loss is what a leader knows when it fails pods over.
type Loss struct {
	// Nodes are those that it has given up.
	Nodes []string
	// Term is that of its reign.
	Term uint64
	At   time.Time
	// Ready says why a node can't take a pod just now, or "", as in [Request]. It may be nil.
	Ready func(node string) (why string)
}

// Stranded is a pod that nothing can be done for yet, and why, for people.
type Stranded struct {
	Pod    string
	Reason string
}

// Failovers decides what becomes of the pods of the nodes that were given up: one command a pod, [Failover] or
// [AbortAndFailover], in the order of the pods' names. Pods that no node can take are stranded; they, and pods that aren't to be
// failed over yet, are decided on again when something has changed.
func Failovers(v View, l Loss) (commands []Command, stranded []Stranded) {
	d := failing{Loss: l, view: v, planned: map[string]string{}, exclude: map[string]string{}}
	var pods []Pod
	for _, node := range slices.Compact(slices.Sorted(slices.Values(l.Nodes))) {
		d.exclude[node] = "it was given up: it does not renew its lease"
		pods = append(pods, v.PodsAt(node)...)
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

// failing makes the decisions on one loss.
type failing struct {
	Loss
	view    View
	planned map[string]string
	exclude map[string]string
}

func (d failing) decide(pod Pod) (c Command, why string) {
	reason := "node " + pod.Node + " is lost: it has not renewed its lease"
	g, moving := d.view.Migration(pod.Migration)
	if moving && g.Phase == Activated && !d.lost(g.Source) {
		d.planned[pod.UID] = g.Source
		return AbortAndFailover{
			Migration: g.ID, UID: pod.UID, Epoch: pod.Epoch, From: pod.Node, To: g.Source, Term: d.Term, At: d.At, Reason: reason,
		}, ""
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

// lost says whether a node was given up, or removed from the mesh.
func (d failing) lost(node string) bool {
	_, known := d.view.Node(node)
	return !known || slices.Contains(d.Nodes, node)
}

// place chooses where the pod begins anew, and from which standby, "" being from its image.
func (d failing) place(pod Pod) (node, checkpoint, why string) {
	r := Request{Pod: &pod, Fresh: true, Ready: d.Ready, Planned: d.planned, Exclude: d.exclude}
	if pod.Failover == FailoverStandby {
		if pod.Standby == nil || pod.Standby.Checkpoint == "" {
			return "", "", "there was no standby of it yet: it waits for " + pod.Node
		}
		r.Fresh, r.To, checkpoint = false, pod.Standby.Node, pod.Standby.Checkpoint
	}
	decision := Schedule(d.view, r)
	if decision.Node == "" {
		return "", "", "no node can take it" + decision.reasons()
	}
	d.planned[pod.UID] = decision.Node
	return decision.Node, checkpoint, ""
}

// reasons lists why each node is out of the question.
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
