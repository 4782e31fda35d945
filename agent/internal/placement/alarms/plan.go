package alarms

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

const (
	// settleTime lets an alarm that is mesh-wide appear on other nodes before the first one is drained.
	settleTime = 6 * time.Second
	// standbyWait is the longest wait for standbys.
	standbyWait = 30 * time.Second
	// shortNotice leaves no time for a standby.
	shortNotice = 30 * time.Second
)

// A situation is what the coordinator decides on.
type situation struct {
	view   state.View
	now    time.Time
	ready  cluster.Readiness
	config configs.Health
}

// coordinator returns the first reachable server, if possible without an alarm. The leader won't do, because moves change it.
func (s situation) coordinator() string {
	healthy := func(node string) string {
		if n, _ := s.view.Node(node); mayFail(n) {
			return "it has an alarm"
		}
		return s.ready(node)
	}
	return cmp.Or(cluster.Coordinator(s.view, healthy), cluster.Coordinator(s.view, s.ready))
}

// optsIn reports whether the mesh may evacuate a pod.
func optsIn(v state.View, p state.Pod) bool {
	return p.Needs.Pinned == "" && !p.Stopped && !p.Deleting && v.Policy(p.Name).Evacuate
}

// due reports whether an alarm's failure is so near that pods should leave.
func due(a state.Alarm, now time.Time, c configs.Health) bool {
	return !a.Expected.IsZero() && a.Expected.Sub(now) <= time.Duration(c.DrainWithin)
}

// urgent goes by the clock only for a signal. The node keeps its other forecasts up to date, and says when they are due.
func (s situation) urgent(a state.Alarm) bool {
	return a.Urgent || a.Source == state.FromSignal && due(a, s.now, s.config)
}

// left returns the time until the failure that a node's urgent alarms expect.
func (s situation) left(n state.Node) time.Duration {
	left := maxWithin
	for _, a := range n.Alarms {
		if s.urgent(a) && !a.Expected.IsZero() {
			left = min(left, a.Expected.Sub(s.now))
		}
	}
	return left
}

// alarmed returns the reachable nodes with alarms, the first to fail first. held says why the mesh only warns, or is "".
func (s situation) alarmed() (nodes []state.Node, held string) {
	nodes = slices.DeleteFunc(s.view.Nodes(), func(n state.Node) bool { return s.ready(n.Name) != "" })
	total, percent := len(nodes), int(s.config.MaxPercent)
	nodes = slices.DeleteFunc(nodes, func(n state.Node) bool { return !mayFail(n) })
	slices.SortStableFunc(nodes, func(a, b state.Node) int { return cmp.Compare(s.left(a), s.left(b)) })
	if len(nodes) > max(total*percent/100, min(percent, 1)) {
		held = fmt.Sprintf("%d of %d nodes have alarms, and health.maxPercent is %d", len(nodes), total, percent)
	}
	return nodes, held
}

// pods returns the pods of a node that opt in.
func (s situation) pods(n state.Node) []state.Pod {
	return slices.DeleteFunc(s.view.PodsAt(n.Name), func(p state.Pod) bool { return !optsIn(s.view, p) })
}

// leaving returns the pods that should leave a node now. A suspect that has been drained before stays: it would take the
// alarm to every node.
func (s situation) leaving(n state.Node) []state.Pod {
	return slices.DeleteFunc(s.pods(n), func(p state.Pod) bool {
		return !slices.ContainsFunc(n.Alarms, func(a state.Alarm) bool {
			return s.urgent(a) && (p.DrainedFrom == "" || !slices.Contains(a.Suspects, p.UID))
		})
	})
}

// precautions returns the next commands for a node whose first alarm began that long ago.
func (s situation) precautions(n state.Node, age time.Duration) (commands []state.Command) {
	if n.Evacuation.Started {
		return nil
	}
	left, leaving, wait := s.left(n), s.leaving(n), settleTime
	if left > shortNotice && n.Kubernetes == nil { // the kubelet's pods have no standbys
		for _, p := range s.pods(n) {
			if p.Standby == nil && s.protectable(p) {
				commands = append(commands, state.Protect{UID: p.UID})
			}
		}
		if slices.ContainsFunc(leaving, func(p state.Pod) bool { return s.protectable(p) && (p.Standby == nil || p.Standby.Checkpoint == "") }) {
			wait = standbyWait
		}
	}
	if len(leaving) > 0 && age >= min(wait, left/10) {
		commands = append(commands, state.Evacuate{Node: n.Name})
	}
	return commands
}

// protectable reports whether the other users of a pod's volumes let it have a standby.
func (s situation) protectable(p state.Pod) bool {
	return len(p.Borrowed) == 0 && s.view.CheckStandby(p) == ""
}

// undo returns the commands that end the evacuations and standbys whose alarms are over.
func undo(v state.View) (commands []state.Command) {
	for _, n := range v.Nodes() {
		if n.Evacuation.Started && !n.Alarmed() {
			commands = append(commands, state.Evacuate{Node: n.Name, End: true})
		}
	}
	for _, p := range v.Pods() {
		if p.Standby == nil || !p.Standby.ForAlarm || p.Migration != "" {
			continue
		}
		if n, _ := v.Node(p.Node); !mayFail(n) || !v.Policy(p.Name).Evacuate {
			commands = append(commands, state.Protect{UID: p.UID, End: true})
		}
	}
	return commands
}

// response tells people what the mesh does about an alarmed node.
func (s situation) response(n state.Node, held string) string {
	switch pods, leaving := len(s.pods(n)), len(s.leaving(n)); {
	case s.ready(n.Name) != "":
		return "none: " + s.ready(n.Name)
	case !mayFail(n):
		return "a failover to a stale standby waits for this node first"
	case s.view.Unlisted(n.Name) != "":
		return "unknown: it has not listed its pods: " + s.view.Unlisted(n.Name)
	case pods == 0 && n.Evacuation.Started:
		return "evacuated"
	case pods == 0:
		return "none: no pod opts in"
	case held != "":
		return "none: " + held
	case n.Evacuation.Started && !n.Cordoned:
		return "none: the node was uncordoned"
	case n.Evacuation.Started && leaving > 0:
		return fmt.Sprintf("evacuating, %d left", leaving)
	case n.Kubernetes != nil && !slices.ContainsFunc(n.Alarms, s.urgent):
		return "none until an alarm is urgent"
	case n.Kubernetes != nil && leaving == 0:
		return "none: the pods may be the cause, and have been drained before"
	case n.Kubernetes != nil:
		return "about to evacuate"
	case leaving == 0 && slices.ContainsFunc(n.Alarms, s.urgent):
		return "standbys: the pods may be the cause, and have been drained before"
	}
	return "standbys"
}
