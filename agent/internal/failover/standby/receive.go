package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// Receive stores a standby that a pod's owner sends. Meanwhile it advances the replica to the previous, committed standby, so
// that this older checkpoint can be removed.
func (m *Manager) Receive(ctx context.Context, from string, r io.ReadCloser) error {
	var advancing errgroup.Group
	end := func() {}
	c, err := m.Checkpoints.Receive(ctx, r, func(c checkpoint.Checkpoint) error {
		if err := m.expect(ctx, from, c); err != nil {
			return err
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
		advancing.Go(func() error { return m.Replicas.Advance(ctx, c.Since) })
		return nil
	})
	if err == nil {
		_, err = io.Copy(io.Discard, r) // the end of the body
	}
	end()
	// Another attempt is still running, or this one was aborted.
	if errors.Is(err, checkpoint.ErrExists) || errors.Is(err, os.ErrClosed) || peer.Disconnected(err) {
		err = fmt.Errorf("%w: %w", err, peer.ErrRetry)
	}
	if err := errors.Join(err, advancing.Wait()); err != nil {
		return err
	}
	if err := m.Images.CopyLayers(ctx, c.Pod.Layers()); err != nil { // the owner may be the only node that has them
		return fmt.Errorf("%w: %w", err, peer.ErrRetry)
	}
	return nil
}

// expect is checkExpected, but refuses only on a current view. An agent that has just started does not know the pod yet, and a
// refusal makes the owner start over with a full standby.
func (m *Manager) expect(ctx context.Context, from string, c checkpoint.Checkpoint) error {
	if m.checkExpected(from, c) == nil {
		return nil
	}
	mesh := cluster.Proposer{State: m.State, Log: m.Log}
	if err := mesh.Sync(ctx, "checking a standby of pod "+c.Pod.Name); err != nil {
		return fmt.Errorf("%w: %w", err, peer.ErrRetry)
	}
	return m.checkExpected(from, c)
}

// checkExpected refuses a standby that does not fit this node's view of its pod.
func (m *Manager) checkExpected(from string, c checkpoint.Checkpoint) error {
	now, _ := m.State.View().Pod(c.Pod.Name)
	if !c.Standby || now.UID != c.Pod.UID || now.Node != from || now.Epoch != c.Pod.Epoch || now.Standby == nil {
		return fmt.Errorf("no standby of pod %s is expected from %s", c.Pod.Name, from)
	}
	return errors.Join(m.checkClaims(c, now), checkDate(c.Taken, *now.Standby, time.Now()))
}

// checkDate refuses a standby from a clock that has jumped ahead. All later ones would have to be dated after it.
func checkDate(taken time.Time, last state.Standby, now time.Time) error {
	if last.Checkpoint != "" && taken.Sub(now) > time.Hour && taken.Sub(last.Taken) > last.Every+time.Hour {
		return fmt.Errorf("the standby is dated %s ahead: check the clocks of both nodes", taken.Sub(now).Round(time.Minute))
	}
	return nil
}

// checkClaims refuses, in a strict mesh, a standby that names another sender or other layers than the mesh does, or that builds on
// another pod's checkpoint. A delta could otherwise copy that pod's data into this one.
func (m *Manager) checkClaims(c checkpoint.Checkpoint, now state.Pod) error {
	if !m.State.View().Strict() {
		return nil
	}
	if c.Node != now.Node || !slices.Equal(now.Layers(), c.Pod.Layers()) {
		return fmt.Errorf("standby %s does not match the mesh's record of pod %s", c.Name, now.Name)
	}
	if base, err := m.Checkpoints.Get(c.Since); err == nil && base.Pod.UID != now.UID {
		return fmt.Errorf("standby %s builds on a checkpoint of another pod", c.Name)
	}
	return nil
}

// RunReplicas advances this node's replicas to their committed standbys until ctx ends, so that a failover has little left to
// do.
func (m *Manager) RunReplicas(ctx context.Context) {
	var failed time.Time
	loop := task.Loop{
		Wake: task.On(m.State.Watch(ctx)), Failed: task.LogOnce(m.Log.Warn, "could not apply a standby to its replica"),
		Every: retryDelay, // a scrub may have removed one
	}
	loop.Run(ctx, func(ctx context.Context) error {
		if err := task.Pause(ctx, retryDelay-time.Since(failed)); err != nil { // an attempt costs too much to repeat it at each commit
			return err
		}
		var errs []error
		for _, pod := range m.State.View().StandbysAt(m.Node.Name) {
			err := m.Replicas.Advance(ctx, pod.Standby.Checkpoint)
			if err == nil {
				err = m.Replicas.Compact(ctx, pod.UID)
			}
			if errors.Is(err, checkpoint.ErrNotFound) {
				err = m.reportLost(ctx, pod)
			}
			if err != nil {
				failed, errs = time.Now(), append(errs, fmt.Errorf("pod %s: %w", pod.Name, err))
			}
		}
		return errors.Join(errs...)
	})
}

// reportLost tells the mesh that a pod's standby is missing here, unless a newer one has replaced it.
func (m *Manager) reportLost(ctx context.Context, pod state.Pod) error {
	if now, _ := m.State.View().Pod(pod.Name); now.Standby == nil || now.Standby.Checkpoint != pod.Standby.Checkpoint {
		return nil
	}
	m.Log.Warn("a pod's standby is missing; the pod has none until a full one arrives", "pod", pod.Name)
	_, err := m.State.Propose(ctx, state.DropStandby{UID: pod.UID, Node: m.Node.Name, Checkpoint: pod.Standby.Checkpoint})
	return err
}
