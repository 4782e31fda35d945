package api

import (
	"cmp"
	"fmt"
)

// CrashLoopBackOff is the status of a pod with a container that has exited repeatedly, and waits before its next restart.
const CrashLoopBackOff = "CrashLoopBackOff"

// ExitReason returns Kubernetes' word for a container's exit.
func ExitReason(code int, oomKilled bool) string {
	switch {
	case oomKilled:
		return "OOMKilled"
	case code == 0:
		return "Completed"
	}
	return "Error"
}

// BacksOff reports whether the container waits before its next restart. The first restart has no back-off.
func (c Container) BacksOff() bool {
	return !c.NextRestart.IsZero() && c.NextRestart.After(c.LastExit.At)
}

// Ready reports whether the pod runs or sleeps, and all of its containers and sidecars are ready.
func (p Pod) Ready() bool {
	return (p.Phase == PodRunning || p.Phase == PodMigrating || p.Phase == PodSleeping) && len(p.UnreadyContainers()) == 0
}

// UnreadyContainers returns the names of the containers and sidecars that are not ready.
func (p Pod) UnreadyContainers() (names []string) {
	for _, c := range p.Containers {
		if (!c.Init || c.Sidecar) && !c.Ready {
			names = append(names, c.Name)
		}
	}
	return names
}

// Restarts returns the sum of the containers' restarts.
func (p Pod) Restarts() (n int) {
	for _, c := range p.Containers {
		n += c.Restarts
	}
	return n
}

// Summary returns the pod's phase. For a pending or running pod it returns what the pod waits for, if anything, in kubectl's
// words: CrashLoopBackOff, the reason of an exit, or the progress of its init containers, as in Init:1/2.
func (p Pod) Summary() string {
	if p.Phase == PodSleeping && p.Sleep != nil && p.Sleep.Problem != "" {
		return WakeFailed
	}
	if p.Phase != PodPending && p.Phase != PodRunning {
		return string(p.Phase)
	}
	inits := 0
	for _, c := range p.Containers {
		if c.Init {
			inits++
		}
	}
	for i, c := range p.Containers {
		switch trouble := c.trouble(); {
		case c.Sidecar && c.NextRestart.IsZero() && i+1 < len(p.Containers) && p.Containers[i+1].State != "Created": // nothing waits for it
		case c.Init && trouble != "":
			return "Init:" + trouble
		case c.Init && c.State == "Running":
			return fmt.Sprintf("Init:%d/%d", i, inits)
		case trouble != "":
			return trouble
		}
	}
	return string(p.Phase)
}

// trouble returns why a container does not run, or "" if it runs or has finished its work.
func (c Container) trouble() string {
	switch {
	case c.BacksOff():
		return CrashLoopBackOff
	case c.State == "Exited" && (c.ExitCode != 0 || !c.NextRestart.IsZero()):
		return cmp.Or(c.ExitReason, ExitReason(c.ExitCode, false))
	}
	return ""
}
