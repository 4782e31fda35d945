package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/staleness"
	"github.com/drover-mesh/drover/state"
)

// ownerWaits holds, by UID, until when the pods of lost nodes wait for them. A new leader begins again.
type ownerWaits map[string]time.Time

// next returns the waits for a loss. A standby's age counts only when the node is first found lost: no write is made later.
func (w ownerWaits) next(v state.View, nodes []string, now time.Time) ownerWaits {
	next := ownerWaits{}
	for _, node := range nodes {
		for _, pod := range v.PodsAt(node) {
			until, known := w[pod.UID]
			if !known {
				until = now.Add(staleness.OwnerWait(pod, now))
			}
			next[pod.UID] = until
		}
	}
	return next
}

// hold removes the failovers to a standby that still wait.
func (w ownerWaits) hold(v state.View, commands []state.Command, now time.Time) (due []state.Command, held []state.Stranded) {
	due = slices.DeleteFunc(commands, func(command state.Command) bool {
		var uid, standby string
		switch c := command.(type) {
		case state.Failover:
			uid, standby = c.UID, c.Checkpoint
		case state.AbortAndFailover:
			uid, standby = c.UID, c.Checkpoint
		}
		if standby == "" || !now.Before(w[uid]) {
			return false
		}
		pod, _ := v.PodByUID(uid)
		held = append(held, state.Stranded{Pod: pod.Name, Reason: fmt.Sprintf("its standby of %s is stale, so it waits for %s until %s",
			pod.Standby.Taken.Format(time.DateTime+" MST"), pod.Node, w[uid].UTC().Format(time.TimeOnly+" MST"))})
		return true
	})
	return due, held
}
