package podapi

import (
	"fmt"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/podconfig/staleness"
	"github.com/drover-mesh/drover/state"
)

// originOf converts a pod's origin to its API form.
func originOf(o *state.Origin) *api.Origin {
	if o == nil {
		return nil
	}
	return &api.Origin{
		Epoch: o.Epoch, From: o.From, Kind: string(o.Kind), Move: o.Move, At: o.At, Reason: o.Reason, Lost: o.Lost,
		Checkpoint: o.Checkpoint, Taken: o.Taken,
	}
}

// standbyOf converts a pod's standby to its API form.
func standbyOf(s *state.Standby) *api.Standby {
	if s == nil {
		return nil
	}
	return &api.Standby{
		To: s.To, EveryS: int64(s.Every / time.Second), Node: s.Node, Taken: s.Taken, PausedMS: api.Milliseconds(s.Paused),
		CommitsOutput: s.CommitsOutput,
	}
}

// OutageReason describes what will happen to a pod whose node is unreachable. It returns "" if the node is reachable.
func (h *Pods) OutageReason(p state.Pod) string {
	ready := h.Readiness()
	if p.Node == "" || ready(p.Node) == "" {
		return ""
	}
	return h.forecast(p, ready)
}

// forecast is describeOutage for the current state. An offline node can't tell which side of the outage it is on.
func (h *Pods) forecast(p state.Pod, ready cluster.Readiness) string {
	if !h.State.Saved().IsZero() {
		return "this node can't reach the mesh, so it does not know where the pod runs now"
	}
	return h.describeOutage(h.State.View(), p, ready)
}

// maxListedNodes limits how many unsuitable nodes are named for a pod. In an outage, they are repeated for every pod in a list.
const maxListedNodes = 3

// describeOutage describes what will happen to a pod if its node stays unreachable.
func (h *Pods) describeOutage(v state.View, p state.Pod, ready cluster.Readiness) string {
	if why := cluster.Unsettled(v, p.Migration, ready); why != "" {
		return why
	}
	update := state.FailoverUpdate{Pod: p.Name, UID: p.UID, From: p.Node, Term: v.Reign().Term}
	switch _, r := v.Try(update); {
	case r.OK:
		return fmt.Sprintf("if %s stays down, it is removed without that node, and its replacement can start elsewhere", p.Node)
	case p.Deleting:
		return fmt.Sprintf("it will be removed when %s is back", p.Node)
	case p.Stopped:
		return fmt.Sprintf("it is stopped, and its data stays on %s until that node is back", p.Node)
	case !p.NeedsLease():
		return fmt.Sprintf("it waits for %s: without the annotation drover.dev/failover it does not start on another node", p.Node)
	}
	standby := p.Failover == state.FailoverStandby
	if standby && (p.Standby == nil || p.Standby.Checkpoint == "") {
		return fmt.Sprintf("it waits for %s: it has no standby yet", p.Node)
	}
	if g, _ := v.Migration(p.Migration); g.Phase == state.Activated && ready(g.Source) == "" {
		return fmt.Sprintf("if %s is not back before its lease expires, it resumes on %s from the copy that its move left there", p.Node, g.Source)
	}
	r := state.Request{Pod: &p, Fresh: true, Ready: ready, Measured: h.Measurer.Cached()}
	if standby {
		r.Fresh, r.To = false, p.Standby.Node
	}
	d := state.Schedule(v, r)
	if wait := staleness.OwnerWait(p, time.Now()); d.Node != "" && wait > 0 {
		return fmt.Sprintf("its standby of %s is stale, so it waits up to %s for %s before it resumes on %s",
			p.Standby.Taken.Format(time.DateTime+" MST"), wait, p.Node, d.Node)
	}
	if d.Node != "" && standby {
		return fmt.Sprintf("if %s is not back before its lease expires, it resumes on %s from its standby of %s",
			p.Node, d.Node, p.Standby.Taken.Format("15:04:05 MST"))
	}
	if d.Node != "" {
		return fmt.Sprintf("if %s is not back before its lease expires, it restarts on %s", p.Node, d.Node)
	}
	var why []string
	for _, f := range d.Nodes {
		if f.Node != p.Node {
			why = append(why, f.Node+": "+strings.Join(f.Reasons, "; "))
		}
	}
	if len(why) == 0 {
		return "there is no other node to start it on"
	}
	reason := "no other node can take it yet: " + strings.Join(why[:min(len(why), maxListedNodes)], ", ")
	if more := len(why) - maxListedNodes; more > 0 {
		reason += fmt.Sprintf(" and %d more, see drover pod explain %s", more, p.Name)
	}
	return reason
}
