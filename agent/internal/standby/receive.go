package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/peer"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/state"
)

// Receive takes what another node sends of a pod of its own. Meanwhile the replica follows the standby before, on which the mesh has agreed: that may
// be removed then.
func (m *Manager) Receive(ctx context.Context, from string, r io.ReadCloser) error {
	var following errgroup.Group
	end := func() {}
	c, err := m.Checkpoints.Receive(ctx, r, func(c checkpoint.Checkpoint) error {
		now, _ := m.State.View().Pod(c.Pod.Name)
		if !c.Standby || now.UID != c.Pod.UID || now.Node != from || now.Epoch != c.Pod.Epoch || now.Standby == nil {
			return fmt.Errorf("no standby of pod %s is wanted of %s", c.Pod.Name, from)
		}
		end = m.incoming.add(from, c.Name, r)
		replaced := func(of checkpoint.Checkpoint, _ time.Duration) bool {
			return of.Pod.UID == c.Pod.UID && of.Name != c.Name
		}
		if err := m.Checkpoints.DropParts(replaced); err != nil {
			return err
		}
		if err := m.Replicas.Admit(ctx, c); err != nil || c.Since == "" {
			return err
		}
		following.Go(func() error { return m.Replicas.Advance(ctx, c.Since) })
		return nil
	})
	if err == nil {
		_, err = io.Copy(io.Discard, r) // the end of the body
	}
	end()
	if errors.Is(err, checkpoint.ErrExists) || errors.Is(err, os.ErrClosed) || peer.Disconnected(err) { // another try is in the way, or this one was given up
		err = fmt.Errorf("%w: %w", err, peer.ErrRetry)
	}
	if err := errors.Join(err, following.Wait()); err != nil {
		return err
	}
	if err := m.Images.CopyLayers(ctx, c.Pod.Layers()); err != nil { // it may be that only that node has them
		return fmt.Errorf("%w: %w", err, peer.ErrRetry)
	}
	return nil
}

// RunReplicas has the replicas on this node follow the standbys on which the mesh agrees, until ctx ends, so that little is left to do when one is needed.
func (m *Manager) RunReplicas(ctx context.Context) {
	changes, trouble := m.State.Watch(ctx), ""
	for ctx.Err() == nil {
		var errs []error
		for _, s := range m.State.View().Pods() {
			if s.Standby == nil || s.Standby.Node != m.Node.Name {
				continue
			}
			err := m.Replicas.Advance(ctx, s.Standby.Checkpoint)
			if err == nil {
				err = m.Replicas.Compact(ctx, s.UID)
			}
			if errors.Is(err, checkpoint.ErrNotFound) {
				err = m.reportLost(ctx, s)
			}
			if err != nil {
				errs = append(errs, fmt.Errorf("pod %s: %w", s.Name, err))
			}
		}
		if err := errors.Join(errs...); err != nil {
			if now := err.Error(); now != trouble && ctx.Err() == nil {
				trouble = now
				m.Log.Warn("the files of a standby are not ready", "err", err)
			}
			task.Sleep(ctx, retryDelay)
			continue
		}
		trouble = ""
		select {
		case <-ctx.Done():
		case <-changes:
		case <-time.After(retryDelay): // a scrub may have removed one
		}
	}
}

// reportLost tells the mesh that the standby of a pod isn't here, unless another has replaced it meanwhile.
func (m *Manager) reportLost(ctx context.Context, s state.Pod) error {
	if now, _ := m.State.View().Pod(s.Name); now.Standby == nil || now.Standby.Checkpoint != s.Standby.Checkpoint {
		return nil
	}
	m.Log.Warn("the standby of a pod is gone: it has none until all of it has come anew", "pod", s.Name)
	_, err := m.State.Propose(ctx, state.DropStandby{UID: s.UID, Node: m.Node.Name, Checkpoint: s.Standby.Checkpoint})
	return err
}
