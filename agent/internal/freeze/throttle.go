package freeze

import (
	"context"
	"sync"
)

// Throttle is what processor time a pod has while its memory is sent.
type Throttle struct {
	freezer *Freezer
	uid     string

	mu     sync.Mutex
	cores  float64 // 0 is all that it wants
	lifted bool    // for something that it is asked to do
	eased  bool    // while its move waits for the link
}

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

// Lift lets the pod run freely until again is called. A process that has used up its time would take seconds to do what it is asked to.
func (t *Throttle) Lift() (again func()) {
	t.change(&t.lifted, true)
	return func() { t.change(&t.lifted, false) }
}

// Pause is what memory.Options wants.
func (t *Throttle) Pause(ctx context.Context) (still bool, err error) {
	return t.freezer.Pause(ctx, t.uid, t.Lift)
}

// Ease is called again and again: what has failed is tried again.
func (t *Throttle) Ease(waits bool) { t.change(&t.eased, waits) }

func (t *Throttle) change(what *bool, to bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cores == 0 || *what == to {
		*what = to
		return
	}
	*what = to
	if err := t.apply(); err != nil {
		if what == &t.eased { // that is tried again
			t.eased = !to
		}
		t.freezer.Log.Warn("throttling a pod", "pod", t.uid, "err", err)
	}
}

// NewThrottle returns a throttle for a pod, initially off.
func (f *Freezer) NewThrottle(uid string) *Throttle { return &Throttle{freezer: f, uid: uid} }
