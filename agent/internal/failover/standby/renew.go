package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/failover/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/transfer/memsync"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// renew takes a checkpoint of a pod and sends the changes to the standby node. Once that node has stored them, renew commits
// the standby to the mesh.
func (m *Manager) renew(ctx context.Context, pod state.Pod, r *renewal) (err error) {
	if r.chain == nil {
		if r.chain, r.node, err = m.Checkpointer.LoadChain(pod); err != nil {
			m.Log.Warn("could not load the saved checkpoint chain; sending a full standby", "pod", pod.Name, "err", err)
		}
		m.saveFirst(pod, r)
	}
	to, err := m.chooseNode(pod, r)
	if err != nil {
		return err
	}
	var arrived checkpoint.Arrived
	if r.chain.Undelivered() && m.continues(pod, r, to) {
		if arrived, err = m.resume(ctx, pod, r); err != nil {
			return err
		}
	}
	if !m.continues(pod, r, to) {
		m.endChain(r)
		if r.chain, err = m.begin(ctx, pod, to); err != nil {
			return r.refusedBy(to, err)
		}
		r.node, r.refusals, r.missingSince = to, nil, time.Time{}
	}
	if !r.chain.Pending {
		graceCtx, cancel := withGrace(ctx, shutdownGrace) // otherwise a shutdown in mid-capture would lose the chain
		defer cancel()
		before := r.chain.Next
		next := checkpoint.Checkpoint{Name: "standby-" + pod.Name + "-" + node.NewID(), Standby: true}
		if _, err := m.Checkpointer.Take(graceCtx, pod, next, r.chain); err != nil {
			if r.chain.Next != before || before == 0 { // otherwise it was only refused, such as during an exec, and the chain is intact
				m.endChain(r)
			}
			return err
		}
		r.chain.Pending, arrived = true, nil
		m.reportRestart(pod, r)
		m.saveFirst(pod, r)
	}
	if err := m.deliver(ctx, pod.UID, to, r.chain, arrived); err != nil {
		if !retryable(err) && ctx.Err() == nil {
			m.endChain(r)
		}
		return err
	}
	c := r.chain.Last
	if pod.CommitsOutput() {
		err = m.releaseOutput(pod, r, c.Taken)
	}
	if len(c.Pages) > 0 {
		if err := m.Checkpoints.Spend(c.Name); err != nil {
			m.Log.Warn("could not free the local copy of a sent standby", "pod", pod.Name, "err", err)
		}
	}
	return err
}

// reportRestart tells the user, once, that a failover would not keep the pod's memory.
func (m *Manager) reportRestart(pod state.Pod, r *renewal) {
	if why := checkpointer.Restarts(r.chain.Last); why != "" && !r.warned {
		r.warned = true
		m.Events.Emit(events.Event{Type: events.Warning, Reason: "StandbyRestarts", Pod: pod.Name, Message: why})
	}
}

// withGrace returns a context that is cancelled a grace period after ctx.
func withGrace(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	graceCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(grace, cancel) })
	return graceCtx, func() { stop(); cancel() }
}

// retryable reports whether the same standby can be delivered later. That matters because no other checkpoint holds its
// changes. Any other error means that the standby node has rejected it.
func retryable(err error) bool {
	return errors.Is(err, migrate.ErrStopped) || errors.Is(err, peer.ErrRetry) || peer.Disconnected(err)
}

// deliver sends a node the missing parts of a chain's last standby, and commits the standby to the mesh.
func (m *Manager) deliver(ctx context.Context, uid, node string, chain *checkpointer.Chain, arrived checkpoint.Arrived) error {
	c := chain.Last
	write := func(w io.Writer) error { return m.Checkpoints.SendRest(ctx, c.Name, arrived, w) }
	if err := m.client(node).Upload(ctx, frame.Standby, peer.Request{}, write); err != nil {
		return fmt.Errorf("sending it to %s: %w", node, err)
	}
	result, err := m.State.Propose(ctx, state.KeepStandby{
		UID: uid, Epoch: c.Pod.Epoch, Owner: m.Node.Name, Node: node, Checkpoint: c.Name, Taken: c.Taken, Paused: c.Paused, Run: c.Pod.Standby.Run,
	})
	if err != nil {
		return fmt.Errorf("committing the standby: %w", err)
	}
	if !result.OK {
		return errors.New(result.Reason)
	}
	chain.Pending = false
	if err := m.Checkpointer.DropSavedChain(uid); err != nil {
		m.Log.Warn("could not remove a saved checkpoint chain", "uid", uid, "err", err)
	}
	return nil
}

// continues reports whether the next standby can be incremental. It can't if the mesh has dropped the chain, or if a container
// has restarted.
func (m *Manager) continues(pod state.Pod, r *renewal, node string) bool {
	if r.chain == nil || r.node != node {
		return false
	}
	if before := r.chain.Last.Pod.Standby; before != nil && before.Run != pod.Standby.Run {
		return false
	}
	if r.chain.Memory == nil {
		return true
	}
	c, err := m.Driver.Layout(pod.UID)
	return err == nil && r.chain.Memory.Fits(memsync.Containers(c))
}

// begin starts a new chain. It asks the node which standby format it accepts, and whether it could run the pod. A standby on a
// node that can't run the pod would be useless in a failover.
func (m *Manager) begin(ctx context.Context, pod state.Pod, node string) (*checkpointer.Chain, error) {
	if err := m.removeUnsent(pod); err != nil {
		return nil, err
	}
	plan := m.Node.LocalPlan(pod)
	plan.Target, plan.Mode = node, migrate.PreCopy
	dryRun, err := migrate.LookAhead(ctx, plan, m.Source, m.client(node))
	if err != nil {
		return nil, fmt.Errorf("asking %s: %w", node, err)
	}
	// A finding that a user could accept costs only the memory, and the files are still worth a standby.
	if at := slices.IndexFunc(dryRun.Offer.Refusals, func(r migrate.Refusal) bool { return r.Name == "" }); at >= 0 {
		return nil, &refusedError{node, dryRun.Offer.Refusals[at]}
	}
	chain := &checkpointer.Chain{Chunks: dryRun.Offer.Chunks}
	if dryRun.Offer.PagedStandbys {
		o := dryRun.Offer // standbys never omit locked pages, or pages shared with a parent
		chain.Memory = &memsync.Log{Omissions: migrate.Omissions{SharedPages: o.SharedPages, HugePages: o.HugePages, SegmentPages: o.SegmentPages}}
	}
	return chain, nil
}

// removeUnsent removes the standbys of a pod that an earlier agent took but did not deliver, to free space for the next one.
func (m *Manager) removeUnsent(pod state.Pod) error {
	all, err := m.Checkpoints.List()
	for _, c := range all {
		if c.Standby && c.Pod.UID == pod.UID && c.Node == m.Node.Name && c.Name != pod.Standby.Checkpoint {
			if failed := m.Checkpoints.Remove(c.Name); !errors.Is(failed, checkpoint.ErrNotFound) {
				err = errors.Join(err, failed)
			}
		}
	}
	return err
}

// releaseOutput releases the packets that a pod sent before the latest standby was taken.
func (m *Manager) releaseOutput(pod state.Pod, r *renewal, taken time.Time) error {
	if err := m.Router.Pass(pod.UID); err != nil && !errors.Is(err, route.ErrNoPod) { // ErrNoPod: the pod has moved away
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r.waited, r.since = time.Since(r.since), taken
	return nil
}

// OutputDelay returns how long a local pod's output waits for its standby: the longer of the last wait and the current one.
func (m *Manager) OutputDelay(uid string) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.renewals[uid]; r != nil {
		return max(r.waited, time.Since(r.since))
	}
	return 0
}
