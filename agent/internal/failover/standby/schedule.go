package standby

import (
	"context"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// maxRenewals limits concurrent renewals. More would compete for CPU while their pods are frozen, and each would count on
	// the same free disk space.
	maxRenewals = 2
	// slotTimeout is how long a renewal counts against maxRenewals. A pod's first standby may take many minutes to send.
	slotTimeout = 30 * time.Second
)

// sortByDue sorts pods by when their standbys are due, so that none starves.
func (m *Manager) sortByDue(pods []state.Pod) []state.Pod {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := func(pod state.Pod) time.Time {
		if r := m.renewals[pod.UID]; r != nil {
			return r.next
		}
		return time.Time{}
	}
	slices.SortStableFunc(pods, func(a, b state.Pod) int { return next(a).Compare(next(b)) })
	return pods
}

// full reports whether maxRenewals is reached. Urgent renewals don't count. The caller holds mu.
func (m *Manager) full() bool {
	n := 0
	for _, r := range m.renewals {
		if r.running && !r.urgent && time.Since(r.begun) < slotTimeout {
			n++
		}
	}
	return n >= maxRenewals
}

// minWait is the shortest time between two checks. It avoids a busy loop when a due renewal is blocked.
const minWait = 100 * time.Millisecond

// untilDue returns the time until a renewal may be due, at most pollInterval.
func (m *Manager) untilDue() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	pause, full := task.Align(pollInterval), m.full()
	for _, r := range m.renewals {
		if !r.running && (r.urgent || !full) { // otherwise m.ended wakes the loop
			pause = min(pause, max(time.Until(r.next), minWait))
		}
	}
	return pause
}

// due marks a pod's renewal as running and returns it. It returns nil if the renewal is not due, is already running, or must
// wait for those of other pods.
func (m *Manager) due(pod state.Pod) *renewal {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.renewals[pod.UID]
	if r == nil {
		r = &renewal{since: time.Now()}
		if m.renewals == nil {
			m.renewals = map[string]*renewal{}
		}
		m.renewals[pod.UID] = r
	}
	r.reschedule(*pod.Standby)
	urgent := pod.CommitsOutput()
	if r.running || time.Now().Before(r.next) || !urgent && m.full() {
		return nil
	}
	r.running, r.urgent, r.begun = true, urgent, time.Now()
	r.next = r.begun.Add(pod.Standby.Every)
	return r
}

// reschedule brings the next renewal forward if the interval was shortened, or if the mesh has lost the last standby.
func (r *renewal) reschedule(pod state.Standby) {
	if r.running || r.problem != "" || r.chain == nil {
		return
	}
	if pod.Checkpoint == "" && time.Since(r.ended) >= retryDelay { // a standby that was just committed may not be in the view yet
		pod.Every = retryDelay
	}
	if latest := r.ended.Add(max(pod.Every, r.chain.Last.Paused)); latest.Before(r.next) {
		r.next = latest
	}
}

// done records the result of a renewal, and schedules the next one.
func (m *Manager) done(ctx context.Context, pod state.Pod, r *renewal, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r.running, r.ended = false, time.Now()
	m.ended.Notify()
	if err == nil {
		if r.problem != "" {
			m.Events.Emit(events.Event{Type: events.Normal, Reason: "StandbyRenewed", Pod: pod.Name, Series: "standby", Message: "the standby is renewed again"})
		}
		r.problem = ""
		r.next = renewAt(r.begun, time.Now(), r.chain.Last, pod.Standby.Every)
		return
	}
	rest := min(retryDelay, pod.Standby.Every)
	if !r.chain.Undelivered() { // the next attempt freezes the pod again
		rest = max(rest, time.Since(r.begun)/8)
	}
	r.next = time.Now().Add(rest)
	if now := err.Error(); now != r.problem && ctx.Err() == nil {
		r.problem = now
		m.Log.Warn("could not renew a standby", "pod", pod.Name, "err", err)
		m.Events.Emit(events.Event{Type: events.Warning, Reason: "StandbyFailed", Pod: pod.Name, Series: "standby", Message: "could not renew the standby: " + now})
	}
}

// renewAt returns when the next renewal is due, given that the last one ended now. If the next takes as long, it arrives just
// before the last standby is one interval old, so losing the host loses no more than that. Where this would mean renewing
// constantly, the pause is an eighth of a renewal's duration, or four times the pod's freeze if that is longer.
func renewAt(begun, now time.Time, last checkpoint.Checkpoint, every time.Duration) time.Time {
	took := now.Sub(begun)
	rest := max(last.Taken.Add(every*9/10).Sub(now)-took, took/8, 4*last.Paused)
	return now.Add(max(min(rest, every-took), last.Paused))
}
