package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/agent/internal/memsync"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/peer"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// renew makes a checkpoint of a pod and sends what of it is new to another node. When that has all of it on its disk the mesh is told.
func (m *Manager) renew(ctx context.Context, s state.Pod, r *renewal) (err error) {
	if r.chain == nil {
		if r.chain, r.node, err = m.Checkpointer.LoadChain(s); err != nil {
			m.Log.Warn("all of a pod is sent to its standby", "pod", s.Name, "err", err)
		}
		m.saveFirst(s, r)
	}
	to, err := m.chooseNode(s, r)
	if err != nil {
		return err
	}
	var arrived checkpoint.Arrived
	if r.chain.Undelivered() && m.continues(s, r, to) {
		if arrived, err = m.resume(ctx, s, r); err != nil {
			return err
		}
	}
	if !m.continues(s, r, to) {
		m.endChain(r)
		if r.chain, err = m.begin(ctx, s, to); err != nil {
			return r.refusedBy(to, err)
		}
		r.node, r.refusing, r.missingSince = to, nil, time.Time{}
	}
	if !r.chain.Pending {
		longer, cancel := outlive(ctx, captureTime) // else an agent that ends would lose what it knows of the other node
		defer cancel()
		before := r.chain.Next
		if _, err := m.Checkpointer.Take(longer, s, checkpoint.Checkpoint{Name: "standby-" + s.Name + "-" + node.NewID(), Standby: true}, r.chain); err != nil {
			if r.chain.Next != before || before == 0 { // else it was refused, as while somebody has a shell in the pod
				m.endChain(r)
			}
			return err
		}
		r.chain.Pending, arrived = true, nil
		m.saveFirst(s, r)
	}
	if err := m.deliver(ctx, s.UID, to, r.chain, arrived); err != nil {
		if !retryable(err) && ctx.Err() == nil {
			m.endChain(r)
		}
		return err
	}
	c := r.chain.Last
	if s.CommitsOutput() {
		err = m.releaseOutput(s, r, c.Taken)
	}
	if len(c.Pages) > 0 {
		if err := m.Checkpoints.Spend(c.Name); err != nil {
			m.Log.Warn("a standby takes more room here than it needs", "pod", s.Name, "err", err)
		}
	}
	return err
}

// outlive returns a context that ends so much later than ctx.
func outlive(ctx context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(by, cancel) })
	return longer, func() { stop(); cancel() }
}

// retryable says whether the same standby can be delivered later: what has changed since the one before is in it alone. Else the other node doesn't
// want it.
func retryable(err error) bool {
	return errors.Is(err, migrate.ErrStopped) || errors.Is(err, peer.ErrRetry) || peer.Disconnected(err)
}

// deliver sends a node what hasn't arrived of the last standby of a lineage, and tells the mesh.
func (m *Manager) deliver(ctx context.Context, uid, node string, l *checkpointer.Chain, arrived checkpoint.Arrived) error {
	c := l.Last
	write := func(w io.Writer) error { return m.Checkpoints.SendRest(ctx, c.Name, arrived, w) }
	if err := m.client(node).Upload(ctx, frame.Standby, peer.Request{}, write); err != nil {
		return fmt.Errorf("sending it to %s: %w", node, err)
	}
	told, err := m.State.Propose(ctx, state.KeepStandby{
		UID: uid, Epoch: c.Pod.Epoch, Owner: m.Node.Name, Node: node, Checkpoint: c.Name, Taken: c.Taken, Paused: c.Paused, Run: c.Pod.Standby.Run,
	})
	if err != nil {
		return fmt.Errorf("telling the mesh: %w", err)
	}
	if !told.OK {
		return errors.New(told.Reason)
	}
	l.Pending = false
	if err := m.Checkpointer.DropSavedChain(uid); err != nil {
		m.Log.Warn("what was left to another agent takes room", "uid", uid, "err", err)
	}
	return nil
}

// continues says whether the next standby continues the last. It doesn't if the mesh has given that up, nor for a container that was started anew.
func (m *Manager) continues(s state.Pod, r *renewal, node string) bool {
	if r.chain == nil || r.node != node {
		return false
	}
	if before := r.chain.Last.Pod.Standby; before != nil && before.Run != s.Standby.Run {
		return false
	}
	if r.chain.Memory == nil {
		return true
	}
	c, err := m.Driver.Layout(s.UID)
	return err == nil && r.chain.Memory.Fits(memsync.Containers(c))
}

// begin asks a node in which form a pod's standbys have to come, and whether it could run the pod: else a failover to it would be the end.
func (m *Manager) begin(ctx context.Context, s state.Pod, node string) (*checkpointer.Chain, error) {
	if err := m.removeUnsent(s); err != nil {
		return nil, err
	}
	plan := m.Node.LocalPlan(s)
	plan.Target, plan.Mode = node, migrate.PreCopy
	ahead, err := migrate.LookAhead(ctx, plan, m.Source, m.client(node))
	if err != nil {
		return nil, fmt.Errorf("asking %s: %w", node, err)
	}
	if len(ahead.Offer.Refusals) > 0 {
		return nil, &unableError{node, ahead.Offer.Refusals[0]}
	}
	l := &checkpointer.Chain{Chunks: ahead.Offer.Chunks}
	if ahead.Offer.PagedStandbys {
		o := ahead.Offer // nobody is asked to take locked memory as pages, or what a parent has
		l.Memory = &memsync.Log{Omissions: migrate.Omissions{SharedPages: o.SharedPages, HugePages: o.HugePages, SegmentPages: o.SegmentPages}}
	}
	return l, nil
}

// removeUnsent removes the standbys of a pod that an earlier agent has made and not delivered. They may take the room that the next one needs.
func (m *Manager) removeUnsent(s state.Pod) error {
	all, err := m.Checkpoints.List()
	for _, c := range all {
		if c.Standby && c.Pod.UID == s.UID && c.Node == m.Node.Name && c.Name != s.Standby.Checkpoint {
			if failed := m.Checkpoints.Remove(c.Name); !errors.Is(failed, checkpoint.ErrNotFound) {
				err = errors.Join(err, failed)
			}
		}
	}
	return err
}

// releaseOutput lets leave what a pod had sent when the latest standby was taken.
func (m *Manager) releaseOutput(s state.Pod, r *renewal, taken time.Time) error {
	if err := m.Router.Pass(s.UID); err != nil && !errors.Is(err, route.ErrNoPod) { // which has moved away
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r.waited, r.since = time.Since(r.since), taken
	return nil
}

// OutputDelay says how long what a pod of this node sends waits for its standby at most: the last time, or by now.
func (m *Manager) OutputDelay(uid string) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.renewals[uid]; r != nil {
		return max(r.waited, time.Since(r.since))
	}
	return 0
}
