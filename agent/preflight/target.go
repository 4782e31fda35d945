package preflight

import (
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/internal/kernelstate"
	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/ruleset"
)

// Target is the pod to inspect.
type Target struct {
	Containers []Container
	NetNS      string // path of its network namespace
	// RouteEvents means that CRIU can dump sockets with queued route events.
	RouteEvents bool
	// PagemapScan means that the kernel has PAGEMAP_SCAN, which finds a process's present pages quickly.
	PagemapScan bool
	// ARMFeatures are the CPU's features on arm64, as in /proc/cpuinfo.
	ARMFeatures []string
	// Reservations requests [Report.Reservation]. For a process with reservations, that costs about 10 ms per GiB in use.
	Reservations bool
	// ReadsBacklog reports whether a dump can save connections that are not accepted yet. If nil, it can't.
	ReadsBacklog func() bool
	// Kept has kinds that both ends are known to keep. Connections of these kinds are reported without a check that they persist.
	Kept preserve.Set
	// WarnAtOnce reports warnings after one scan. Waiting to see if they persist would delay each update of a standby.
	WarnAtOnce bool
	// Landlocked reports whether Landlock restricts a thread. It is nil if this node can't tell.
	Landlocked func(tid int) bool
	// Kernel finds the pending errors of sockets. It may be nil.
	Kernel *kernelstate.Reader
}

// Container is one container of a pod. CRIU dumps each container separately.
type Container struct {
	Name    string
	Init    int      // its init process, in the host's PID namespace
	Cgroups []string // directories of the cgroups that hold its processes, including their descendants
	Mounts  []string // mount points that a move recreates on the target, besides the root and the kernel's file systems
}

// Refusal is one reason why a pod can't move, with its fix (Cure).
type Refusal struct {
	Container string
	Process   string // its name; "" if no single process is the cause
	PID       int    // in the container's PID namespace
	HostPID   int    // in the host's PID namespace
	Others    []int  // container PIDs of other processes with the same reason
	Reason    string // what the process has or does
	Cure      string
}

// Who names the process, or else the container, for messages.
func (r Refusal) Who() string {
	switch {
	case r.Process == "":
		return r.Container
	case len(r.Others) == 0:
		return fmt.Sprintf("%s (pid %d)", r.Process, r.PID)
	}
	return fmt.Sprintf("%s (pid %d and %d more)", r.Process, r.PID, len(r.Others))
}

// Report is the result of a scan.
type Report struct {
	Refusals    []Refusal
	Harms       []preserve.Harm // what no move keeps, and the pod needs
	Warnings    []string        // what no move keeps, and the pod is likely to miss
	Notes       []string        // what no move keeps, and most programs don't miss
	Uses        []preserve.Use  // what only some nodes keep
	Processes   int
	Threads     int
	Sockets     int
	Descriptors int
	Memory      int64 // upper bound on the size of a dump, in bytes
	Huge        int64 // bytes of Memory in huge pages
	SharedHuge  int64 // bytes of Huge that are shared, excluding System V segments
	Images      int64 // upper bound on the bytes of Memory that even a lazy dump contains
	Space       int64 // bytes of private address space of all processes, used or reserved
	Reserved    int64 // most bytes of unused private address space in one process
	Reservation int64 // bytes of the largest unwritable mapping that the kernel would charge if it became writable
	// HugePool is the bytes of huge pages that are used or reserved, by page size.
	HugePool map[int64]int64
	// Private is the bytes of private memory of each container. Pages shared copy-on-write after a fork count once per process.
	Private     map[string]int64
	MaxPID      int // the highest process or thread ID in the containers' PID namespaces
	MaxMappings int // the most mappings that one process has
	Watches     int // number of inotify watches
	// ShadowStacks means that a process uses the CPU's shadow stack.
	ShadowStacks bool
	IPv6         bool // the pod has IPv6 sockets, such as a listener on [::]
	// TalksToItself means that the pod has connections to itself, or may well have some when it is frozen.
	TalksToItself bool
	Listens       bool // the pod has a TCP listener
	// Ruleset is the pod's own packet filter.
	Ruleset ruleset.Ruleset
	// MayFilter means that a process has CAP_NET_ADMIN or can gain it, so the pod can add rules at any time.
	MayFilter bool
	// MapsFiles means that a process has a mapping that can hold a lock without a descriptor.
	MapsFiles bool
	// Watched lists, by container, the watched files that CRIU finds only if it is given their paths.
	Watched map[string][]string
	Took    time.Duration
}
