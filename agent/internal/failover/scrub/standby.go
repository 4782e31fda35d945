package scrub

import (
	"context"
	"errors"
	"io/fs"
	"sync"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

// verifyReplica reads a pod's replica from disk. It returns checkpoint.ErrNotFound if there is none. It stops early with the
// same error if the pod moves here and needs the replica.
func (sc *Scrubber) verifyReplica(ctx context.Context, pod state.Pod) (int64, error) {
	movedHere := func() bool {
		now, _ := sc.State.View().Pod(pod.Name)
		return now.UID == pod.UID && now.Node == sc.Node.Name
	}
	ctx, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	watching.Go(func() {
		defer stop()
		for changes := sc.State.Watch(ctx); ctx.Err() == nil && !movedHere(); {
			select {
			case <-changes:
			case <-ctx.Done():
			}
		}
	})
	read, err := sc.Replicas.Verify(ctx, pod)
	if has, hasErr := sc.Replicas.Has(pod.UID); movedHere() || !has && hasErr == nil {
		return read, checkpoint.ErrNotFound
	}
	if errors.Is(err, fs.ErrNotExist) { // the pod has not taken them, so they are lost
		return read, errors.New("some of its files are missing")
	}
	return read, err
}
