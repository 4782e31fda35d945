package driver

import (
	"context"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/internal/runc"
)

// Phase is what a pod is doing.
type Phase string

// The phases of a pod.
const (
	Created Phase = "Created" // not started since it was created, or since the host booted
	Running Phase = "Running"
	Frozen  Phase = "Frozen"
	Exited  Phase = "Exited"
)

// Status is the present state of a pod's processes.
type Status struct {
	Phase Phase
	Live  bool // at least one container has a process
}

// Info describes the local copy of a pod. It is available when the mesh has forgotten the pod.
type Info struct {
	Name       string
	Epoch      uint64 // the pod's epoch when this copy was created or staged
	Failover   bool   // the pod has a failover policy
	Containers []string
}

// Settings are the parts of a manifest that affect a move. Zero values leave the choice to the caller.
type Settings struct {
	Mode, OnDivergence string
	Handover           string
	Budget             time.Duration // the downtime budget
	FileIdentity       string        // see package identity
	Accept             preserve.Accepted
	Restart            bool             // see [preserve.RestartAnnotation]
	MemoryLimits       map[string]int64 // in bytes, for each container that has one
}

// Layout is what a dump needs to know about a pod.
type Layout struct {
	NetNS       string            // path of the network namespace, which is not dumped
	IPC         string            // path of the IPC namespace
	Containers  []Container       // those that have a process, in the manifest's order
	Tmpfs       map[string]string // in-memory directories, by names that are the same on every node
	History     History
	SeesCgroups bool           // the containers have their cgroups mounted
	Detach      []string       // command prefix that runs a program where it outlives the agent
	SubPaths    []runc.SubPath // of Containers
}

// Container is what a dump needs to know about one container.
type Container struct {
	Name        string
	Pid         int    // of its first process, on the host
	Root        string // its root file system
	Cgroup      Cgroup
	External    map[string]string // mount points that are not dumped, with the names by which a restore finds their sources
	Skipped     []string          // mount points that are not dumped either, because [Restorer.Finish] makes them again
	Descriptors []string          // what stdin, stdout and stderr were opened on, in runc's notation
}

// Cgroup is a cgroup that can be frozen.
type Cgroup interface {
	Path() string
	Freeze(ctx context.Context) error
	Frozen() (bool, error)
	Thaw() error
}

// History records what a pod's containers have done so far. It moves with the pod and is stored in checkpoints, so its
// JSON form may only gain optional fields.
type History struct {
	Containers []ContainerHistory `json:"containers"`
	// IPC names the container whose images hold the System V objects that all containers share.
	IPC string `json:"ipc"`
}

// ContainerHistory is the history of one container.
type ContainerHistory struct {
	Name     string    `json:"name"`
	Live     bool      `json:"live,omitempty"` // it has a process
	Starts   int       `json:"starts"`
	Ended    bool      `json:"ended,omitempty"`
	ExitCode int       `json:"exit_code,omitempty"` // if Ended
	Exited   time.Time `json:"exited,omitzero"`     // if Ended

	Startup   string `json:"startup,omitempty"`    // the state of its startup probe; older releases drop it
	OOMKilled bool   `json:"oom_killed,omitempty"` // its last exit was for lack of memory

	LastRestart  LastRestart `json:"last_restart,omitzero"`   // older releases drop it
	ExitReported bool        `json:"exit_reported,omitempty"` // when Ended; older releases drop it
}

// LastRestart describes a container's latest restart, and the exit that caused it. It is an alias, so that a driver can convert a
// [ContainerHistory] to its own type.
type LastRestart = struct {
	At       time.Time     `json:"at"`
	BackOff  time.Duration `json:"back_off_ns,omitempty"`
	ExitCode int           `json:"exit_code"`
	Exited   time.Time     `json:"exited,omitzero"`
}

// StartupPassed is the value of [ContainerHistory.Startup] once the probe has passed.
const StartupPassed = "passed"

// The name of a [Dir] is one of these prefixes, followed by the name of the container or volume in the manifest.
const (
	RootPrefix   = "root/"
	VolumePrefix = "volume/"
)

// Dir is a directory that moves with its pod.
type Dir struct {
	Name  string // the same on every node
	Path  string
	Claim string // for a named volume, its name in the mesh
}

// IsRoot reports whether the directory is a container's writable layer.
func (d Dir) IsRoot() bool { return strings.HasPrefix(d.Name, RootPrefix) }

// HistoryImage names the checkpoint image that holds the pod's [History].
const HistoryImage = "pod.json"
