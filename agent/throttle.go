package agent

import (
	"context"
	"log/slog"
	"sync"

	"github.com/drover-mesh/drover/agent/pod"
)

// throttle is what processor time a pod has while its memory is sent.
type throttle struct {
	runtime *pod.Runtime
	uid     string
	log     *slog.Logger

	mu     sync.Mutex
	cores  float64 // 0 is all that it wants
	lifted bool    // for something that it is asked to do
	eased  bool    // while its move waits for the link
}

func (t *throttle) set(cores float64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cores = cores
	return t.apply()
}

func (t *throttle) apply() error {
	if t.cores == 0 || t.lifted || t.eased {
		return t.runtime.Unthrottle(t.uid)
	}
	return t.runtime.Throttle(t.uid, t.cores)
}

// lift lets the pod run freely until again is called. A process that has used up its time would take seconds to do what it is asked to.
func (t *throttle) lift() (again func()) {
	t.change(&t.lifted, true)
	return func() { t.change(&t.lifted, false) }
}

// pause is what memory.Options wants.
func (t *throttle) pause(ctx context.Context) (still bool, err error) {
	return pause(ctx, t.runtime, t.uid, t.lift)
}

// ease is called again and again: what has failed is tried again.
func (t *throttle) ease(waits bool) { t.change(&t.eased, waits) }

func (t *throttle) change(what *bool, to bool) {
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
		t.log.Warn("throttling a pod", "pod", t.uid, "err", err)
	}
}
