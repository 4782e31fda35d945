package probe

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/drover-mesh/drover/agent/pod"
)

// execLimiter let few programs of probes begin at a time. If all did at once they would be late, and their containers ended for it.
type execLimiter struct{ free *semaphore.Weighted }

func newExecLimiter(n int) execLimiter { return execLimiter{semaphore.NewWeighted(int64(n))} }

// maxTurn is how long a program keeps others from beginning at most. It is its start that takes processors: one that takes longer
// waits for something, and the probes of other pods must not.
const maxTurn = time.Second

// open returns when a question may be put, which holds asking until over is called. Who waits for a turn doesn't hold it, since a
// checkpoint of the pod would wait too; nor does who waits for the end of a checkpoint keep a turn from other pods.
func (t execLimiter) open(ctx context.Context, asking *sync.RWMutex, p *pod.Probe) (over func(), err error) {
	for {
		asking.RLock()
		if p.Exec == nil {
			return asking.RUnlock, nil
		}
		asking.RUnlock()
		if err := t.free.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		if asking.TryRLock() {
			break
		}
		t.free.Release(1)
	}
	end := sync.OnceFunc(func() { t.free.Release(1) })
	early := time.AfterFunc(maxTurn, end)
	return func() { early.Stop(); end(); asking.RUnlock() }, nil
}
