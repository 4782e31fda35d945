package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/podconfig/staleness"
	"github.com/drover-mesh/drover/state"
)

// ownerWaits holds since when each node is lost. A standby's age counts at that time: no write is made later. A new leader begins again.
type ownerWaits map[string]time.Time

func (w ownerWaits) next(lost []string, now time.Time) ownerWaits {
	next := ownerWaits{}
	for _, node := range lost {
		next[node] = cmp.Or(w[node], now)
	}
	return next
}

// hold removes the failovers to a stale standby that still wait for the pod's node.
func (w ownerWaits) hold(v state.View, commands []state.Command, now time.Time) (due []state.Command, held []state.Stranded) {
	due = slices.DeleteFunc(commands, func(command state.Command) bool {
		pod := resumed(v, command)
		until := w[pod.Node].Add(staleness.OwnerWait(pod, w[pod.Node]))
		if !now.Before(until) {
			return false
		}
		held = append(held, state.Stranded{Pod: pod.Name, Reason: fmt.Sprintf("its standby of %s is stale, so it waits for %s until %s",
			pod.Standby.Taken.Format(time.DateTime+" MST"), pod.Node, until.UTC().Format(time.TimeOnly+" MST"))})
		return true
	})
	return due, held
}

// resumed returns the pod that a command takes back to a standby, with that standby. It is zero for other commands.
func resumed(v state.View, command state.Command) (pod state.Pod) {
	switch c := command.(type) {
	case state.Failover:
		pod, _ = v.PodByUID(c.UID)
	case state.AbortAndFailover:
		if c.Checkpoint != "" {
			pod, _ = v.PodByUID(c.UID)
		}
	case state.FailoverUpdate:
		if standby, _ := c.Standby(v); standby != nil {
			o, _ := v.ObjectNamed(state.ObjectPod, c.Pod)
			pod = state.Pod{Name: c.Pod, Node: c.From, Manifest: o.Manifest, Failover: state.FailoverStandby, Standby: standby}
		}
	}
	return pod
}
