package driver

import (
	"context"

	"github.com/drover-mesh/drover/internal/runc"
	"github.com/drover-mesh/drover/state"
)

// Checker tells preflight whether a pod could run here.
type Checker interface {
	// RuntimeVersion returns the version of the OCI runtime, such as "1.3.0".
	RuntimeVersion(ctx context.Context) (string, error)
	// Check returns the reasons why the driver can't run the pod on this node.
	Check(p state.Pod) ([]Refusal, error)
}

// Restorer prepares this node to restore a pod. The agent runs CRIU and decides when the pod may resume.
type Restorer interface {
	// Stage prepares the restore of a pod whose files have all arrived, in the given network namespace. It replaces an
	// earlier attempt. Nothing runs yet, and the containers have no limits until [CPU.ApplyLimits].
	Stage(ctx context.Context, p state.Pod, netns string, h History) (Restore, error)
	// StageEarly is Stage for a pod that still runs on its source node, to shorten the downtime. It returns nil if the
	// driver can't do that for this pod.
	StageEarly(ctx context.Context, p state.Pod, netns string) (EarlyRestore, error)
	// Finish completes a pod that CRIU has restored and that has not resumed yet.
	Finish(uid string) error
	// Reset removes what a killed restore has left and what would make the next one fail. The pod's files stay.
	Reset(ctx context.Context, p state.Pod) error
	// SetEpoch durably changes [Info.Epoch].
	SetEpoch(uid string, epoch uint64) error
}

// Refusal is a reason why a pod can't run here, and how to fix that.
type Refusal struct{ Reason, Fix string }

// Restore is a staged restore.
type Restore interface {
	// Bundles returns one bundle for each container to restore, in the manifest's order.
	Bundles() []Bundle
	// Tmpfs returns the pod's in-memory directories as in [Layout], for the agent to fill.
	Tmpfs() map[string]string
	// Bind makes the last mounts. The agent calls it when all files are in place, just before CRIU reads the images.
	// It leaves each subPath of a volume that has moved to bind.
	Bind(bind func(runc.SubPath) error) error
}

// EarlyRestore is a restore that was staged before the dump. It has a bundle for each container that is not an init
// container. The agent calls Launch for each, then Complete after the dump, then Bind.
type EarlyRestore interface {
	Restore
	// Launch calls start, which runs the bundle's command until it waits for CRIU. The pod's files may still change.
	Launch(b Bundle, start func() error) error
	// Complete supplies the pod's history, once all of its files have arrived.
	Complete(ctx context.Context, h History) error
}

// Bundle says how to launch the restore of one container.
type Bundle struct {
	Name       string
	Command    []string          // starts the container's monitor; the agent appends the restore options
	Env        []string          // the command's environment
	MonitorPid string            // file that holds the monitor's process id once Command has exited
	Config     string            // the container's OCI configuration, which says how the runtime confines it
	CRIUConfig string            // file of CRIU options that the runtime passes on
	Gate       string            // where the agent may put a script for CRIU to run
	Cgroup     string            // directory of the cgroup in which the restore runs
	KeepCgroup bool              // another program watches that cgroup, so it must outlive an early restore that is cancelled
	RuntimeLog string            // the OCI runtime's log, in JSON lines
	ReadOnly   []string          // paths under /proc that the container must not write to
	Mounts     map[string]string // mounts that the runtime doesn't know: names in the images, and their sources here
}
