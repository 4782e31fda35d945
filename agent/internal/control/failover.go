package control

import (
	"fmt"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/state"
)

// originOf is how a pod's present life began, as it is told.
func originOf(o *state.Origin) *api.Origin {
	if o == nil {
		return nil
	}
	return &api.Origin{Epoch: o.Epoch, From: o.From, Kind: string(o.Kind), Move: o.Move, At: o.At, Reason: o.Reason, Lost: o.Lost, Checkpoint: o.Checkpoint, Taken: o.Taken}
}

// standbyOf is how the standby of a pod is told.
func standbyOf(s *state.Standby) *api.Standby {
	if s == nil {
		return nil
	}
	return &api.Standby{To: s.To, EveryS: int64(s.Every / time.Second), Node: s.Node, Taken: s.Taken, PausedMS: api.Milliseconds(s.Paused), CommitsOutput: s.CommitsOutput}
}

// outlook says what becomes of a pod whose node is lost, or returns "" if that node is there.
func (h *Pods) outlook(p state.Pod) string {
	ready := h.Readiness()
	if ready(p.Node) == "" {
		return ""
	}
	return fate(h.Quorum.View(), p, ready)
}

// shownNodes is how many nodes are named that can't take a pod: in an outage each pod of a long list is told of them.
const shownNodes = 3

// fate is what becomes of a pod whose node can't be heard of.
func fate(v state.View, p state.Pod, ready cluster.Readiness) string {
	switch {
	case p.Deleting:
		return fmt.Sprintf("it is removed when %s is back", p.Node)
	case p.Stopped:
		return fmt.Sprintf("it is stopped, and waits for %s with all that it has", p.Node)
	case !p.NeedsLease():
		return fmt.Sprintf("it waits for %s: without the annotation drover.dev/failover it is started nowhere else", p.Node)
	}
	standby := p.Failover == state.FailoverStandby
	if standby && (p.Standby == nil || p.Standby.Checkpoint == "") {
		return fmt.Sprintf("it waits for %s: there was no standby of it yet", p.Node)
	}
	if g, _ := v.Migration(p.Migration); g.Phase == state.Activated && ready(g.Source) == "" {
		return fmt.Sprintf("if %s stays away until its lease has run out, it goes on at %s, from the copy that its move has left there", p.Node, g.Source)
	}
	r := state.Request{Pod: &p, Fresh: true, Ready: ready}
	if standby {
		r.Fresh, r.To = false, p.Standby.Node
	}
	d := state.Schedule(v, r)
	if d.Node != "" && standby {
		return fmt.Sprintf("if %s stays away until its lease has run out, it goes on at %s, as it was at %s", p.Node, d.Node, p.Standby.Taken.Format("15:04:05 MST"))
	}
	if d.Node != "" {
		return fmt.Sprintf("if %s stays away until its lease has run out, it is started on %s", p.Node, d.Node)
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
	said := "no other node can take it, which is tried again and again: " + strings.Join(why[:min(len(why), shownNodes)], ", ")
	if more := len(why) - shownNodes; more > 0 {
		said += fmt.Sprintf(" and %d more, see drover pod explain %s", more, p.Name)
	}
	return said
}
