package preflight

import (
	"fmt"
	"time"
)

// Target is a pod that is to be looked at.
type Target struct {
	Containers []Container
	NetNS      string // path of its network namespace
	// RouteEvents says that a dump can take sockets at which events of changed routes wait.
	RouteEvents bool
	// PagemapScan says that the kernel tells at once which pages of a process there are.
	PagemapScan bool
	// Reservations asks for [Report.Reservation], which takes the kernel some 10 ms for each GiB that a process uses that has any.
	Reservations bool
}

// Container is one container of a pod. CRIU dumps each by itself.
type Container struct {
	Name    string
	Init    int      // its first process, as this host counts
	Cgroups []string // directories of the cgroups that hold its processes; those below them count too
	Mounts  []string // mount points that a move makes anew at the target, besides the root and the kernel's file systems
}

// Refusal is one reason why a pod can't move, and what can be done about it.
type Refusal struct {
	Container string
	Process   string // its name; "" when no process is to blame
	PID       int    // as the container counts
	HostPID   int    // as this host counts
	Others    []int  // more processes of the container of which the same is true, as it counts
	Reason    string // says of the process what it has or does
	Cure      string
}

// Who is the process, as people are told.
func (r Refusal) Who() string {
	switch {
	case r.Process == "":
		return r.Container
	case len(r.Others) == 0:
		return fmt.Sprintf("%s (pid %d)", r.Process, r.PID)
	}
	return fmt.Sprintf("%s (pid %d and %d more)", r.Process, r.PID, len(r.Others))
}

// Report is what was found.
type Report struct {
	Refusals    []Refusal
	Processes   int
	Descriptors int
	Memory      int64 // bytes that a dump would hold at most
	Huge        int64 // bytes of them in huge pages
	SharedHuge  int64 // bytes of those that are shared, but not in System V segments
	Images      int64 // bytes of them that a lazy dump holds too, at most
	Space       int64 // bytes of private address space, used or only reserved, of all processes
	Reserved    int64 // bytes of private address space without memory, of the process that has most
	Reservation int64 // bytes of the largest mapping that nobody can write, and that the kernel would count if somebody could
	// HugePool is how many bytes of huge pages are used or only reserved, by the size of those.
	HugePool map[int64]int64
	// Private is how many bytes the processes of each container have of their own, or share only since one has forked the other: that counts
	// for each.
	Private     map[string]int64
	MaxPID      int // the highest process or thread id, as the containers count
	MaxMappings int // the most mappings that one process has
	Watches     int // of inotify
	// ShadowStacks says that a process has its return addresses checked by the processor.
	ShadowStacks bool
	IPv6         bool // there are sockets of IPv6, as of a server that listens on [::]
	// Watched are the watched files that CRIU finds only if it is told their paths, by container.
	Watched map[string][]string
	Took    time.Duration
}
