package driver

import (
	"context"
	"errors"
	"time"

	"github.com/drover-mesh/drover/state"
)

// ErrNotFound means that this node has no copy of the pod.
var ErrNotFound = errors.New("no such pod on this node")

// Driver is the whole contract. Only the wiring and the conformance suite use it as a whole.
type Driver interface {
	Inventory
	Inspector
	Manifests
	Files
	Freezer
	PodFreezer
	CPU
	Priority
	Checker
	Restorer
	Remover
}

// Inventory reports the copies of pods that this node has.
type Inventory interface {
	// UIDs lists every pod of which anything is here, half created and half removed ones included, sorted.
	UIDs() ([]string, error)
	// Info describes the local copy of a pod, or returns ErrNotFound.
	Info(uid string) (Info, error)
	// Status reports what the pod is doing, or returns ErrNotFound. It starts no process.
	Status(uid string) (Status, error)
}

// Inspector locates the kernel objects of a pod.
type Inspector interface {
	// Layout returns what a dump needs to know. It fails for a pod without a process.
	Layout(uid string) (Layout, error)
	// Cgroup returns the directory of a container's cgroup, which need not exist.
	Cgroup(uid, container string) string
	// IPC returns the path of the pod's IPC namespace, which exists once Tmpfs returns something.
	IPC(uid string) string
	// Tmpfs returns the pod's in-memory directories as in [Layout], or nil if the pod is not staged here.
	Tmpfs(uid string) (map[string]string, error)
	// ConfigFile returns the path of a container's OCI runtime configuration.
	ConfigFile(uid, container string) string
}

// Manifests reads a pod's manifest. Each driver accepts other fields, so shared code does not parse manifests itself.
type Manifests interface {
	// Settings returns the parts of the manifest that affect a move.
	Settings(p state.Pod) (Settings, error)
}

// Files locates the files that move with a pod.
type Files interface {
	// Dirs returns the pod's writable layers and disk volumes. It does not create them.
	Dirs(p state.Pod) ([]Dir, error)
	// MakeDirs is Dirs, but creates the missing directories and sorts the result by name.
	MakeDirs(p state.Pod) ([]Dir, error)
	// LogFile returns the path of a container's log. A restored container appends to what it finds there.
	LogFile(uid, container string) string
}

// Freezer freezes the cgroups of a pod's containers, for a dump or a short pause.
type Freezer interface {
	// BeginFreeze requests the freeze and does not wait for it.
	BeginFreeze(uid string) error
	// Freeze returns when no process of the pod runs, or ErrNotFound.
	Freeze(ctx context.Context, uid string) error
	// Thaw resumes the pod. It does not undo a freeze of the pod's own cgroup.
	Thaw(ctx context.Context, uid string) error
}

// PodFreezer gives the fence the pod's own cgroup. That is the parent of the containers' cgroups, so a move that thaws
// the containers can't resume a fenced pod.
type PodFreezer interface {
	// PodCgroup returns the pod's cgroup. It creates it if needed, so that a pod can be fenced before it starts.
	PodCgroup(ctx context.Context, uid string) (Cgroup, error)
	// PodFrozen reports whether that cgroup is frozen. A pod without one is not.
	PodFrozen(uid string) (bool, error)
	// KillFenced kills the pod's processes if that cgroup is frozen, and otherwise does nothing.
	KillFenced(uid string) error
}

// CPU measures and limits the CPU time of a pod.
type CPU interface {
	// CPUTime returns the CPU time that the pod has used on this node.
	CPUTime(uid string) (time.Duration, error)
	// Throttle limits the whole pod to a number of cores. The limit outlives the agent.
	Throttle(uid string, cores float64) error
	// Unthrottle undoes Throttle.
	Unthrottle(uid string) error
	// LiftLimits removes the pod's own CPU limits, which would slow its freeze and dump.
	LiftLimits(uid string) error
	// ApplyLimits sets the manifest's limits again after LiftLimits, Throttle or a restore.
	ApplyLimits(ctx context.Context, uid string) error
}

// Priority weighs the CPU time of all pods against the agent's. It affects only speed, so a driver may do nothing.
type Priority interface {
	// Prioritize gives pods priority over the agent until Deprioritize is called with the same job name.
	Prioritize(job string) error
	// Deprioritize undoes Prioritize.
	Deprioritize(job string) error
	// SuspendPriority suspends every Prioritize, for work that a frozen pod waits for. Call resume once, also after an error.
	SuspendPriority() (resume func() error, err error)
}

// Remover removes a pod from this node. The agent calls Remove, Unmount and RemoveDirs in that order, and may move the
// directories away before the last step. None of the methods fails for a pod that is not here.
type Remover interface {
	// Kill ends the pod's processes at once, also frozen ones, without letting them run again. All else stays.
	Kill(ctx context.Context, uid string) error
	// Remove kills the pod and deletes everything but its directories and its network namespace.
	Remove(ctx context.Context, uid string) error
	// Unmount unmounts the pod's root file systems.
	Unmount(p state.Pod) error
	// RemoveDirs deletes the pod's directories, except for named volumes, which outlive their pods.
	RemoveDirs(p state.Pod) error
}

// Supervisor starts pods from their images, after a failover or a reboot. It is separate from [Driver] because it needs
// the pod's network and lease.
type Supervisor interface {
	// Start creates the pod and starts its first containers. It waits for none to end.
	Start(ctx context.Context, p state.Pod) error
	// Recover applies the restartPolicy to an interrupted pod. It keeps its files, and its init containers run again.
	Recover(ctx context.Context, p state.Pod) error
	// Interrupted reports whether a reboot ended the pod before it had finished, or returns ErrNotFound.
	Interrupted(p state.Pod) (bool, error)
	// EnsureStopped ends the processes that a stopped pod still has.
	EnsureStopped(ctx context.Context, p state.Pod) error
}

// Probes keeps health probes away from a pod that is dumped: CRIU can't dump a process started by exec.
type Probes interface {
	// Stop ends the probes of a locked pod. They start again, without their failure counts, wherever it runs next.
	Stop(uid string)
	// Pause waits for running probes and holds back new ones until resume is called. Failure counts are kept.
	Pause(uid string) (resume func())
}
