package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

// Receive takes what another node sends of a pod of its own. Meanwhile the replica follows the standby before, on which the mesh has agreed: that may
// be removed then.
func (x *standbys) Receive(ctx context.Context, from string, r io.ReadCloser) error {
	var following errgroup.Group
	end := func() {}
	c, err := x.pods.checkpoints.Receive(ctx, r, func(c checkpoint.Checkpoint) error {
		now, _ := x.pods.ledger.View().Pod(c.Pod.Name)
		if !c.Standby || now.UID != c.Pod.UID || now.Node != from || now.Epoch != c.Pod.Epoch || now.Standby == nil {
			return fmt.Errorf("no standby of pod %s is wanted of %s", c.Pod.Name, from)
		}
		end = x.coming.add(from, c.Name, r)
		replaced := func(of checkpoint.Checkpoint, _ time.Duration) bool {
			return of.Pod.UID == c.Pod.UID && of.Name != c.Name
		}
		if err := x.pods.checkpoints.DropParts(replaced); err != nil {
			return err
		}
		if err := x.pods.replicas.admit(ctx, c); err != nil || c.Since == "" {
			return err
		}
		following.Go(func() error { return x.pods.replicas.follow(ctx, c.Since) })
		return nil
	})
	if err == nil {
		_, err = io.Copy(io.Discard, r) // the end of the body
	}
	end()
	if errors.Is(err, checkpoint.ErrExists) || errors.Is(err, os.ErrClosed) || lost(err) { // another try is in the way, or this one was given up
		err = fmt.Errorf("%w: %w", err, errLater)
	}
	if err := errors.Join(err, following.Wait()); err != nil {
		return err
	}
	if err := x.pods.images.copyLayers(ctx, c.Pod.Layers()); err != nil { // it may be that only that node has them
		return fmt.Errorf("%w: %w", err, errLater)
	}
	return nil
}

// follow has the replicas on this node follow the standbys on which the mesh agrees, until ctx ends, so that little is left to do when one is needed.
func (x *standbys) follow(ctx context.Context) {
	changes, trouble := x.pods.ledger.Watch(ctx), ""
	for ctx.Err() == nil {
		var errs []error
		for _, s := range x.pods.ledger.View().Pods() {
			if s.Standby == nil || s.Standby.Node != x.pods.node {
				continue
			}
			err := x.pods.replicas.follow(ctx, s.Standby.Checkpoint)
			if err == nil {
				err = x.pods.replicas.thin(ctx, s.UID)
			}
			if errors.Is(err, checkpoint.ErrNotFound) {
				err = x.disown(ctx, s)
			}
			if err != nil {
				errs = append(errs, fmt.Errorf("pod %s: %w", s.Name, err))
			}
		}
		if err := errors.Join(errs...); err != nil {
			if now := err.Error(); now != trouble && ctx.Err() == nil {
				trouble = now
				x.log.Warn("the files of a standby are not ready", "err", err)
			}
			wait(ctx, renewAgain)
			continue
		}
		trouble = ""
		select {
		case <-ctx.Done():
		case <-changes:
		case <-time.After(renewAgain): // a scrub may have removed one
		}
	}
}

// disown tells the mesh that the standby of a pod isn't here, unless another has replaced it meanwhile.
func (x *standbys) disown(ctx context.Context, s state.Pod) error {
	if now, _ := x.pods.ledger.View().Pod(s.Name); now.Standby == nil || now.Standby.Checkpoint != s.Standby.Checkpoint {
		return nil
	}
	x.log.Warn("the standby of a pod is gone: it has none until all of it has come anew", "pod", s.Name)
	_, err := x.pods.ledger.Propose(ctx, state.DropStandby{UID: s.UID, Node: x.pods.node, Checkpoint: s.Standby.Checkpoint})
	return err
}
