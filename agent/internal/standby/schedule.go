package standby

import (
	"context"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

const (
	// maxRenewals are taken and sent at a time. All at once would share the processors while their pods stand still, and each would count on
	// the room on the disk for itself.
	maxRenewals = 2
	// renewalTurn is how long one keeps others from beginning at most: a pod's first standby may take many minutes to arrive.
	renewalTurn = 30 * time.Second
)

// inTurn sorts pods by when their standbys are due, so that none waits for ever.
func (m *Manager) inTurn(pods []state.Pod) []state.Pod {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := func(s state.Pod) time.Time {
		if r := m.renewals[s.UID]; r != nil {
			return r.next
		}
		return time.Time{}
	}
	slices.SortStableFunc(pods, func(a, b state.Pod) int { return next(a).Compare(next(b)) })
	return pods
}

// full says whether others have to wait. Those that can't wait don't count. The caller holds mu.
func (m *Manager) full() bool {
	n := 0
	for _, r := range m.renewals {
		if r.running && !r.urgent && time.Since(r.begun) < renewalTurn {
			n++
		}
	}
	return n >= maxRenewals
}

// notBefore is how soon it is looked again at the earliest: what is due may have to wait for something else.
const notBefore = 100 * time.Millisecond

// await returns when a renewal may be due, or after lookEvery; false says that ctx has ended.
func (m *Manager) await(ctx context.Context) bool {
	pause := pollInterval
	m.mu.Lock()
	full := m.full()
	for _, r := range m.renewals {
		if !r.running && (r.urgent || !full) { // else the end of another one tells
			pause = min(pause, max(time.Until(r.next), notBefore))
		}
	}
	m.mu.Unlock()
	select {
	case <-ctx.Done():
		return false
	case <-m.ended:
	case <-time.After(pause):
	}
	return true
}

// due begins the next renewal of a pod's standby if it is time, none is going on, and it needn't wait for those of other pods.
func (m *Manager) due(s state.Pod) *renewal {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.renewals[s.UID]
	if r == nil {
		r = &renewal{since: time.Now()}
		if m.renewals == nil {
			m.renewals = map[string]*renewal{}
		}
		m.renewals[s.UID] = r
	}
	r.reschedule(*s.Standby)
	urgent := s.CommitsOutput()
	if r.running || time.Now().Before(r.next) || !urgent && m.full() {
		return nil
	}
	r.running, r.urgent, r.begun = true, urgent, time.Now()
	r.next = r.begun.Add(s.Standby.Every)
	return r
}

// reschedule has the next one begin sooner if the interval was made shorter since the last, or the mesh has lost that.
func (r *renewal) reschedule(s state.Standby) {
	if r.running || r.problem != "" || r.chain == nil {
		return
	}
	if s.Checkpoint == "" {
		s.Every = retryDelay // by then this node has heard of one that was just agreed on
	}
	if latest := r.ended.Add(max(s.Every, r.chain.Last.Paused)); latest.Before(r.next) {
		r.next = latest
	}
}

func (m *Manager) done(ctx context.Context, s state.Pod, r *renewal, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r.running, r.ended = false, time.Now()
	select {
	case m.ended <- struct{}{}:
	default:
	}
	if err == nil {
		r.problem = ""
		r.next = renewAt(r.begun, time.Now(), r.chain.Last, s.Standby.Every)
		return
	}
	rest := min(retryDelay, s.Standby.Every)
	if !r.chain.Undelivered() { // the next try freezes the pod
		rest = max(rest, time.Since(r.begun)/8)
	}
	r.next = time.Now().Add(rest)
	if now := err.Error(); now != r.problem && ctx.Err() == nil {
		r.problem = now
		m.Log.Warn("a standby can't be renewed", "pod", s.Name, "err", err)
	}
}

// renewAt says when a standby is due whose last renewal has ended now: if the next one takes as long, it arrives just before the last is as old as the
// owner chose, and never is more lost with the host. Where that would be all the time, link and nodes rest an eighth as long as a renewal takes, and
// the pod runs four times as long as it stands still.
func renewAt(begun, now time.Time, last checkpoint.Checkpoint, every time.Duration) time.Time {
	took := now.Sub(begun)
	rest := max(last.Taken.Add(every*9/10).Sub(now)-took, took/8, 4*last.Paused)
	return now.Add(max(min(rest, every-took), last.Paused))
}
