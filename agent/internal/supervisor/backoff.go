package supervisor

import (
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/pod"
)

const (
	// The kubelet's back-off (MaxContainerBackOff and backOffPeriod in pkg/kubelet/kubelet.go): none before the first restart,
	// then doubling from firstBackOff to maxBackOff. It is reset when a container has run for resetAfter.
	firstBackOff = 10 * time.Second
	maxBackOff   = 5 * time.Minute
	resetAfter   = 10 * time.Minute
)

// backOff is how long a container waits for its next start.
type backOff struct {
	wait    time.Duration
	started time.Time // the last restart
}

// next returns when a container that exited at ended may restart, and the back-off that applies after that.
func (b backOff) next(ended time.Time) (at time.Time, after backOff) {
	if b.started.IsZero() || ended.Sub(b.started) >= resetAfter {
		return ended, backOff{}
	}
	wait := max(firstBackOff, min(2*b.wait, maxBackOff))
	return ended.Add(wait), backOff{wait: wait}
}

// WantsRestart reports whether the restartPolicy restarts a container that has exited.
func WantsRestart(m *pod.Manifest, c pod.ContainerStatus) bool {
	switch policy := m.RestartPolicy(); {
	case c.Init: // an init container must succeed once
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

// due reports whether an exited container may restart now. If so, it records the restart.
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
