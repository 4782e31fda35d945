package freeze

import (
	"context"
	"sync"
)

// Throttle limits a pod's CPU time while its memory is being sent.
type Throttle struct {
	freezer *Freezer
	uid     string

	mu     sync.Mutex
	cores  float64 // 0 means unlimited
	lifted bool    // while the pod has to respond, as to a pause
	eased  bool    // while the move waits for the link
}

// NewThrottle returns a throttle for a pod, initially off.
func (f *Freezer) NewThrottle(uid string) *Throttle { return &Throttle{freezer: f, uid: uid} }

// Set limits the pod to the given number of cores. 0 removes the limit.
func (t *Throttle) Set(cores float64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cores = cores
	return t.apply()
}

func (t *Throttle) apply() error {
	if t.cores == 0 || t.lifted || t.eased {
		return t.freezer.Driver.Unthrottle(t.uid)
	}
	return t.freezer.Driver.Throttle(t.uid, t.cores)
}

// Lift removes the throttle until restore is called. A process that has used up its quota could take seconds to respond.
func (t *Throttle) Lift() (restore func()) {
	t.change(&t.lifted, true)
	return func() { t.change(&t.lifted, false) }
}

// Pause is [Freezer.Pause] with the throttle lifted, in the form that memory.Options takes.
func (t *Throttle) Pause(ctx context.Context) (paused bool, err error) {
	return t.freezer.Pause(ctx, t.uid, t.Lift)
}

// Ease removes the throttle while waits is true. It is called repeatedly, and retries a change that failed.
func (t *Throttle) Ease(waits bool) { t.change(&t.eased, waits) }

func (t *Throttle) change(flag *bool, to bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cores == 0 || *flag == to {
		*flag = to
		return
	}
	*flag = to
	if err := t.apply(); err != nil {
		if flag == &t.eased { // so that the next Ease retries
			t.eased = !to
		}
		t.freezer.Log.Warn("could not change a pod's CPU throttle", "pod", t.uid, "err", err)
	}
}
