package agent

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/pod"
)

// pauseAtMost is how long a pod may stand still for a disk: clients shall not notice.
const pauseAtMost = 50 * time.Millisecond

// pause has a pod stand still for a moment, if it can soon. A process does once it has left the kernel: what it was reading from a disk into its
// memory, or writing to a file, is over then. Should the agent die meanwhile, the end of the move lets the pod go on.
// lift, unless it is nil, takes a throttle off meanwhile.
func pause(ctx context.Context, r *pod.Runtime, uid string, lift func() (again func())) (still bool, err error) {
	again := func() {}
	if lift != nil && r.BeginFreeze(uid) == nil { // or else it would make up for its throttle meanwhile
		again = lift()
	}
	soon, cancel := context.WithTimeout(ctx, pauseAtMost)
	defer cancel()
	late := r.Freeze(soon, uid)
	again()
	return late == nil, r.Thaw(ctx, uid)
}
