package history

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
)

const nodeJoined = "NodeJoined"

// Commits returns a function for [quorum.Config] that records what each command has changed. The ids and times of its events
// depend only on the Raft log, so they are the same on each server, and when a restarted server replays the log.
func Commits(log *events.Log) func(quorum.Commit) {
	reserved := map[string]time.Time{} // when each open move began
	return func(c quorum.Commit) {
		if !c.Result.OK {
			return
		}
		for i, e := range changes(c) {
			e.Id, e.Time = fmt.Sprintf("%s%d.%d.%d", meshPrefix, c.After.Index(), c.At.UnixMilli(), i), timestamppb.New(c.At)
			log.AddEvent("", e)
		}
		if c.Result.Migration == nil {
			return
		}
		id := c.Result.Migration.ID
		before, known := c.Before.Migration(id)
		after, _ := c.After.Migration(id)
		switch {
		case !known && after.Phase.Open():
			maps.DeleteFunc(reserved, func(id string, _ time.Time) bool { m, _ := c.After.Migration(id); return !m.Phase.Open() })
			reserved[id] = c.At
		case before.Phase.Open() && !after.Phase.Open():
			recordClosed(log, c, after, reserved[id])
		}
	}
}

// recordClosed keeps what the mesh knows of a move, in case its source never reports it.
func recordClosed(log *events.Log, c quorum.Commit, g state.Migration, reserved time.Time) {
	m := &droverv1.FinishedMove{
		Id: g.ID, Pod: g.Pod, From: g.Source, To: g.Target, Epoch: g.Epoch, Phase: strings.ToLower(string(g.Phase)), Outcome: string(observe.Failed),
		Ended: timestamppb.New(c.At), Reason: events.Clip(g.Reason), Warnings: clipAll(api.Warnings(g.Warnings).List()),
	}
	if g.Phase == state.Done {
		m.Outcome = string(observe.Succeeded)
	}
	if !reserved.IsZero() {
		m.Started = timestamppb.New(reserved)
	}
	if lost, ok := c.Command.(state.AbortAndFailover); ok && lost.From == g.Source {
		log.AddEvent("", endEvent(m))
	}
	log.AddMove("", committedRevision, m)
}

// changes returns the events of a command, without ids and times.
func changes(c quorum.Commit) (all []*droverv1.Event) {
	switch command := c.Command.(type) {
	case state.RegisterNode:
		return nodeChanges(c, command.Node.Name)
	case state.CordonNode:
		return nodeChanges(c, command.Name)
	case state.ForgetNode:
		for _, p := range c.Before.PodsAt(command.Name) {
			e := podEvent(events.Warning, "Removed", p, "removed with its node")
			if resumed, ok := c.After.PodByUID(p.UID); ok {
				e = restartEvent(command, resumed)
			}
			all = append(all, e)
		}
		return append(all, nodeChanges(c, command.Name)...)
	case state.Reign:
		if before, after := c.Before.Reign(), c.After.Reign(); before.Server != after.Server || before.Term != after.Term {
			all = append(all, nodeEvent(events.Normal, "LeaderElected", after.Server, fmt.Sprintf("it is the leader in term %d", after.Term)))
		}
		return all
	case state.FailoverUpdate:
		return updateFailedOver(c, command)
	case state.ReportCopy:
		return filesKept(c, command.Name)
	case state.DeletePod:
		return podChanges(c, command.UID)
	}
	if c.Result.Pod == nil {
		return nil
	}
	return podChanges(c, c.Result.Pod.UID)
}

func nodeChanges(c quorum.Commit, name string) []*droverv1.Event {
	before, existed := c.Before.Node(name)
	after, exists := c.After.Node(name)
	var reason, message string
	switch {
	case exists && !existed:
		reason, message = nodeJoined, "it joined the mesh at site "+after.Site
	case existed && !exists:
		reason, message = "NodeRemoved", "it was removed from the mesh"
	case after.Cordoned && !before.Cordoned:
		reason, message = "Cordoned", "it takes no new pods"
	case before.Cordoned && !after.Cordoned:
		reason, message = "Uncordoned", "it takes new pods again"
	default:
		return nil
	}
	return []*droverv1.Event{nodeEvent(events.Normal, reason, name, message)}
}

func podChanges(c quorum.Commit, uid string) []*droverv1.Event {
	before, existed := c.Before.PodByUID(uid)
	after, exists := c.After.PodByUID(uid)
	_, dropped := c.Command.(state.DropStandby)
	var e *droverv1.Event
	switch {
	case exists && !existed && after.Kubernetes != nil:
		e = podEvent(events.Normal, "Adopted", after, fmt.Sprintf("the Kubernetes pod %s/%s joined the mesh", after.Kubernetes.Namespace, after.Kubernetes.Name))
	case exists && !existed:
		e = podEvent(events.Normal, "Created", after, "created with the address "+after.Addr.String())
	case existed && !exists:
		e = podEvent(events.Normal, "Removed", before, "removed from the mesh")
	case after.Origin != nil && (before.Origin == nil || before.Origin.Epoch != after.Origin.Epoch):
		e = restartEvent(c.Command, after)
	case after.Stopped && !before.Stopped:
		e = podEvent(events.Normal, "Stopped", after, "stopped on request")
	case before.Stopped && !after.Stopped:
		e = podEvent(events.Normal, "Started", after, "started on request")
	case standbyNode(after) != "" && standbyNode(after) != standbyNode(before):
		e = podEvent(events.Normal, "StandbyReady", after, standbyNode(after)+" has a complete standby")
		e.OtherNode = standbyNode(after)
	case dropped && standbyNode(after) != standbyNode(before):
		e = podEvent(events.Warning, "StandbyLost", after, standbyNode(before)+" has lost the standby; the pod can't fail over to one until a new one is complete")
		e.OtherNode = standbyNode(before)
	default:
		return nil
	}
	return []*droverv1.Event{e}
}

// restartEvent describes a new incarnation of a pod, and what the pod lost.
func restartEvent(command state.Command, p state.Pod) *droverv1.Event {
	o := p.Origin
	how := map[state.OriginKind]string{
		state.OriginImage: "restarts from its image", state.OriginFrozen: "resumes from its frozen copy",
		state.OriginStandby: "resumes from its standby", state.OriginCheckpoint: "resumes from the checkpoint " + o.Checkpoint,
	}[o.Kind]
	e := podEvent(events.Warning, "FailedOver", p, fmt.Sprintf("%s; the pod %s on %s; lost: %s", o.Reason, how, p.Node, cmp.Or(o.Lost, "nothing")))
	if _, asked := command.(state.RestorePod); asked {
		e = podEvent(events.Normal, "Restored", p, fmt.Sprintf("%s on request; lost: %s", how, o.Lost))
	}
	if o.From != p.Node {
		e.OtherNode = o.From
	}
	e.Move = o.Move
	return e
}

// standbyNode returns the node that has a complete standby of a pod, or "".
func standbyNode(p state.Pod) string {
	if p.Standby == nil || p.Standby.Checkpoint == "" {
		return ""
	}
	return p.Standby.Node
}

func podEvent(eventType, reason string, p state.Pod, message string) *droverv1.Event {
	return &droverv1.Event{Type: eventType, Reason: reason, Kind: events.KindPod, Name: p.Name, Node: p.Node, Message: message}
}
