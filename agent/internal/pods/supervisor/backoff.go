package supervisor

import (
	"cmp"
	"maps"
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

// backOff returns how long an exited container waits for its restart. It follows from the container's stored history, so it
// continues after a restart of the agent and after a move.
func backOff(c pod.ContainerStatus) time.Duration {
	last := c.LastRestart
	if c.Phase != pod.Exited || last.At.IsZero() || c.Exited.Sub(last.At) >= resetAfter {
		return 0
	}
	return max(firstBackOff, min(2*last.BackOff, maxBackOff))
}

// NextRestart returns when an exited container may restart. If the time of the exit is unknown, the back-off counts from the
// last restart.
func NextRestart(c pod.ContainerStatus) time.Time {
	return cmp.Or(c.Exited, c.LastRestart.At).Add(backOff(c))
}

// mayRestart reports whether a container's back-off is over. It is if the clock was set back by more than any back-off.
func mayRestart(c pod.ContainerStatus, now time.Time) bool {
	left := NextRestart(c).Sub(now)
	return left <= 0 || left > 2*maxBackOff
}

// WantsRestart reports whether the restartPolicy restarts a container that has exited.
func WantsRestart(m *pod.Manifest, c pod.ContainerStatus) bool {
	switch policy := m.RestartPolicy(); {
	case c.Sidecar: // until WorkDone
		return true
	case c.Init: // an init container must succeed once
		return c.ExitCode != 0 && policy != "Never"
	case policy == "Never":
		return false
	case policy == "OnFailure":
		return c.ExitCode != 0
	}
	return true // Always, which is Kubernetes' default
}

// failures pace the pods that could not be reconciled, by UID. Undoing a failed start is an exit, which wakes the supervisor again.
type failures map[string]failure

type failure struct {
	err error
	at  time.Time
}

func (f failures) add(uid string, err error) error {
	f[uid] = failure{err, time.Now()}
	return err
}

// recent returns a pod's error if it is too soon for another attempt.
func (f failures) recent(uid string) error {
	maps.DeleteFunc(f, func(_ string, last failure) bool { return time.Since(last.at) >= pollInterval })
	return f[uid].err
}
