package scrub

import (
	"context"
	"errors"
	"io/fs"
	"sync"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
)

// verifyReplica reads the replica of a pod from the disk. It gives way when the pod comes to need it, and returns checkpoint.ErrNotFound then, as
// when there is none.
func (sc *Scrubber) verifyReplica(ctx context.Context, s state.Pod) (int64, error) {
	came := func() bool {
		now, _ := sc.State.View().Pod(s.Name)
		return now.UID == s.UID && now.Node == sc.Node.Name
	}
	ctx, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	watching.Go(func() {
		defer stop()
		for changes := sc.State.Watch(ctx); ctx.Err() == nil && !came(); {
			select {
			case <-changes:
			case <-ctx.Done():
			}
		}
	})
	read, err := sc.Replicas.Verify(ctx, s)
	if has, unknown := sc.Replicas.Has(s.UID); came() || !has && unknown == nil {
		return read, checkpoint.ErrNotFound
	}
	if errors.Is(err, fs.ErrNotExist) { // nobody has taken it
		return read, errors.New("some of its files are missing")
	}
	return read, err
}
