package alarms

import (
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/podconfig/staleness"
	"github.com/drover-mesh/drover/state"
)

// staleStandby is the alarm of a node whose pods' standbys are not updated.
const staleStandby = "stale-standby"

// mayFail reports whether a node has an alarm about itself. Stale standbys must not hold up the evacuation of other nodes.
func mayFail(n state.Node) bool {
	return slices.ContainsFunc(n.Alarms, func(a state.Alarm) bool { return a.Source != state.FromWatch || a.Name != staleStandby })
}

// A standbyWatch knows when it first saw each standby of a node's pods, so it needs no other node's clock.
type standbyWatch struct {
	node string
	seen map[[2]string]time.Time // by the pod's UID and the standby's name
}

// sample returns the alarm for the standbys that are stale, or still missing after as long.
func (w *standbyWatch) sample(now time.Time, v state.View) []state.Alarm {
	var stale []string
	seen := map[[2]string]time.Time{}
	for _, p := range v.PodsAt(w.node) {
		o, _ := v.ObjectNamed(state.ObjectPod, p.Name)
		if p.Standby == nil || p.Standby.ForAlarm || p.Stopped || p.Deleting || !o.Status.Finished.IsZero() {
			continue
		}
		key := [2]string{p.UID, p.Standby.Checkpoint}
		since, known := w.seen[key]
		if !known {
			since = now
		}
		if seen[key] = since; now.Sub(since) >= staleness.After(p.Standby) {
			stale = append(stale, p.Name)
		}
	}
	if w.seen = seen; len(stale) == 0 {
		return nil
	}
	pods := fmt.Sprintf("pod %.128s", stale[0])
	if len(stale) > 1 {
		pods += fmt.Sprintf(" and %d more", len(stale)-1)
	}
	return []state.Alarm{{Name: staleStandby, Message: "standby updates are overdue for " + pods + "; drover pod get says why"}}
}
