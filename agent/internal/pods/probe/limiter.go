package probe

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/drover-mesh/drover/agent/pod"
)

// execLimiter limits how many exec probes start at once. If all started together they would time out, and their containers
// would be killed.
type execLimiter struct{ slots *semaphore.Weighted }

func newExecLimiter(n int) execLimiter { return execLimiter{semaphore.NewWeighted(int64(n))} }

// slotTimeout is how long an exec probe holds its slot at most. Only its start needs much CPU. A probe that takes longer is
// waiting for something, and must not delay the probes of other pods.
const slotTimeout = time.Second

// acquire waits until a probe may run, and read-locks inFlight until release is called. It does not hold inFlight while it
// waits for a slot, which would delay a checkpoint of the pod. It does not hold a slot while it waits for a checkpoint, which
// would delay other pods.
func (t execLimiter) acquire(ctx context.Context, inFlight *sync.RWMutex, p *pod.Probe) (release func(), err error) {
	for {
		inFlight.RLock()
		if p.Exec == nil {
			return inFlight.RUnlock, nil
		}
		inFlight.RUnlock()
		if err := t.slots.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		if inFlight.TryRLock() {
			break
		}
		t.slots.Release(1)
	}
	end := sync.OnceFunc(func() { t.slots.Release(1) })
	early := time.AfterFunc(slotTimeout, end)
	return func() { early.Stop(); end(); inFlight.RUnlock() }, nil
}
