package supervisor

import (
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/pod"
)

const (
	// The kubelet's back-off: none before the first restart, then doubling from firstBackOff to lastBackOff; a container that ran
	// for forgiveAfter starts anew (pkg/kubelet/kubelet.go, MaxContainerBackOff and backOffPeriod).
	firstBackOff = 10 * time.Second
	lastBackOff  = 5 * time.Minute
	resetAfter   = 10 * time.Minute
)

// backOff is how long a container waits for its next start.
type backOff struct {
	wait    time.Duration
	started time.Time // when it was last started again
}

// next returns when a container that ended at that time may be started again, and the back-off after that.
func (b backOff) next(ended time.Time) (at time.Time, after backOff) {
	if b.started.IsZero() || ended.Sub(b.started) >= resetAfter {
		return ended, backOff{}
	}
	wait := max(firstBackOff, min(2*b.wait, lastBackOff))
	return ended.Add(wait), backOff{wait: wait}
}

// WantsRestart says whether a container that has ended is to be started again.
func WantsRestart(m *pod.Manifest, c pod.ContainerStatus) bool {
	switch policy := m.RestartPolicy(); {
	case c.Init: // it has to succeed once
		return c.ExitCode != 0 && policy != "Never"
	case policy == "Never":
		return false
	case policy == "OnFailure":
		return c.ExitCode != 0
	}
	return true // Always, which is Kubernetes' default
}

// backOffs holds the back-off of each container of this node. Its zero value is ready.
type backOffs struct {
	mu   sync.Mutex
	byID map[string]backOff
}

// due says whether a container that has ended may be started again now, and notes that it is.
func (b *backOffs) due(id string, ended, now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	at, after := b.byID[id].next(ended)
	if now.Before(at) {
		return false
	}
	after.started = now
	if b.byID == nil {
		b.byID = map[string]backOff{}
	}
	b.byID[id] = after
	return true
}
