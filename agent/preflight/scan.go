package preflight

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/kernelstate"
	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// A transient obstacle, such as a process that is being created or a connection that is being accepted, is refused only if
// consecutive scans find it confirmations times. New obstacles can appear meanwhile, so attempts limits the number of scans.
// One that a slow disk or a busy CPU can prolong must last for patientConfirmations.
const (
	confirmations        = 3
	patientConfirmations = 50
	attempts             = 6
	pause                = 100 * time.Millisecond
)

// Scan inspects a pod. An error means that the inspection itself failed.
func Scan(ctx context.Context, t Target) (Report, error) {
	start := time.Now()
	var sc *scanner
	for attempt := range attempts + patientConfirmations {
		next, err := scanOnce(ctx, t)
		if err != nil {
			return Report{}, fmt.Errorf("inspecting the pod's processes: %w", err)
		}
		if sc != nil {
			carryCounts(next.findings, sc.findings)
			carryCounts(next.warned, sc.warned)
			next.carryUses(sc.passing)
		}
		sc = next
		usesUnconfirmed := slices.ContainsFunc(sc.passing, passingUse.unconfirmed)
		lasting := slices.ContainsFunc(sc.findings, func(f finding) bool { return f.patient && f.unconfirmed() && f.seen > attempt-confirmations })
		if attempt >= attempts-1 && !lasting || !usesUnconfirmed && !slices.ContainsFunc(slices.Concat(sc.findings, sc.warned), finding.unconfirmed) {
			break
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return Report{}, ctx.Err()
		}
	}
	for _, use := range slices.DeleteFunc(sc.passing, passingUse.unconfirmed) {
		sc.relies(use.process, use.kind)
	}
	sc.report.Refusals = refusals(slices.DeleteFunc(sc.findings, finding.unconfirmed))
	sc.warned = slices.DeleteFunc(sc.warned, finding.unconfirmed)
	sc.report.Harms, sc.report.Warnings, sc.report.Notes, sc.report.Uses = sc.harms(), sc.lines(sc.warned), sc.lines(sc.noted), sc.usedKinds()
	sc.report.Took = time.Since(start)
	return sc.report, nil
}

// finding is an obstacle to a move.
type finding struct {
	container *container
	process   *process // nil if no single process is the cause
	reason    string
	fix       string
	transient bool   // it may go away by itself
	patient   bool   // see patientConfirmations
	of        string // identifies the instance, if a process can have several with the same reason
	topic     string // compared in place of a reason whose details can change between scans
	seen      int    // number of consecutive scans that found it
}

func (f finding) same(other finding) bool {
	if cmp.Or(f.topic, f.reason) != cmp.Or(other.topic, other.reason) || f.of != other.of ||
		f.container.Name != other.container.Name || (f.process == nil) != (other.process == nil) {
		return false
	}
	return f.process == nil || f.process.pid == other.process.pid
}

// unconfirmed reports whether the finding may still go away by itself.
func (f finding) unconfirmed() bool {
	return f.transient && f.seen < confirmations || f.patient && f.seen < patientConfirmations
}

// carryCounts adds the previous scan's counts to the findings that persist.
func carryCounts(now, before []finding) {
	for i, f := range now {
		if at := slices.IndexFunc(before, f.same); at >= 0 {
			now[i].seen += before[at].seen
		}
	}
}

// refusals merges the findings that several processes of a container share.
func refusals(findings []finding) []Refusal {
	var all []Refusal
	for _, f := range findings {
		i := slices.IndexFunc(all, func(r Refusal) bool {
			return r.Container == f.container.Name && r.Reason == f.reason && (r.Process == "") == (f.process == nil)
		})
		switch {
		case i < 0 && f.process == nil:
			all = append(all, Refusal{Container: f.container.Name, Reason: f.reason, Cure: f.fix})
		case i < 0:
			p := f.process
			all = append(all, Refusal{Container: f.container.Name, Process: p.name, PID: p.nsPID, HostPID: p.pid, Reason: f.reason, Cure: f.fix})
		case f.process != nil && all[i].PID != f.process.nsPID && !slices.Contains(all[i].Others, f.process.nsPID):
			all[i].Others = append(all[i].Others, f.process.nsPID)
		}
	}
	return all
}

// scanner holds the state and the findings of one scan of a pod.
type scanner struct {
	containers   []*container
	shmem        uint64                // device of the kernel's internal tmpfs: memfds and shared anonymous mappings
	objects      map[object][]*process // the processes that hold each shareable object
	ends         map[uint64]socketRef  // sockets, by inode
	watches      []watch
	counted      map[uint64]bool // tmpfs file systems already counted, by device
	netns        string
	events       bool     // see Target.RouteEvents
	scans        bool     // the kernel has PAGEMAP_SCAN
	reservations bool     // see Target.Reservations
	warnAtOnce   bool     // see Target.WarnAtOnce
	armFeatures  []string // see Target.ARMFeatures
	readsBacklog func() bool
	kernel       *kernelstate.Reader // may be nil
	landlocked   func(tid int) bool
	findings     []finding
	warned       []finding                      // see warn
	noted        []finding                      // see note
	harmed       map[preserve.Finding][]finding // see harm
	uses         map[preserve.Kind][]*process   // see relies
	passing      []passingUse                   // see reliesIfSame
	kept         preserve.Set                   // see Target.Kept
	report       Report
}

// object identifies something that processes can share.
type object struct {
	kind string // "socket", "pipe", "memory", "segment", "huge", "huge segment"
	ino  uint64
}

// scanOnce scans the pod once.
func scanOnce(ctx context.Context, t Target) (*scanner, error) {
	shmem, err := shmemDevice()
	if err != nil {
		return nil, err
	}
	sc := &scanner{
		shmem: shmem, objects: map[object][]*process{}, ends: map[uint64]socketRef{}, counted: map[uint64]bool{},
		netns: t.NetNS, events: t.RouteEvents, scans: t.PagemapScan, reservations: t.Reservations, readsBacklog: t.ReadsBacklog, warnAtOnce: t.WarnAtOnce,
		uses: map[preserve.Kind][]*process{}, harmed: map[preserve.Finding][]finding{}, landlocked: t.Landlocked, kernel: t.Kernel, kept: t.Kept,
		armFeatures: t.ARMFeatures, report: Report{Private: map[string]int64{}, HugePool: map[int64]int64{}},
	}
	for _, c := range t.Containers {
		opened, err := sc.openContainer(c)
		if err != nil {
			return nil, fmt.Errorf("container %s: %w", c.Name, err)
		}
		sc.containers = append(sc.containers, opened)
	}
	if len(sc.containers) == 0 {
		return sc, nil
	}
	for _, c := range sc.containers {
		sc.checkMounts(c)
		for _, p := range c.processes {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			for _, check := range []func(*process) error{sc.checkTask, sc.checkCPUTime, sc.checkSettings, sc.checkNamespaces, sc.checkDescriptors, sc.checkMappings, sc.checkARM} {
				if err := check(p); err != nil && !isGone(err) {
					return nil, fmt.Errorf("container %s: %s: %w", c.Name, p.name, err)
				}
			}
		}
		sc.checkPipes(c)
	}
	sc.checkSharing()
	sc.checkAttached()
	if err := sc.checkWatches(ctx); err != nil {
		return nil, err
	}
	if err := sc.checkIPC(); err != nil {
		return nil, err
	}
	if err := sc.checkNetwork(); err != nil {
		return nil, err
	}
	slices.SortStableFunc(sc.findings, sc.order)
	return sc, nil
}

// shmemDevice returns the device number of the kernel's internal tmpfs.
func shmemDevice() (uint64, error) {
	fd, err := unix.MemfdCreate("preflight", unix.MFD_CLOEXEC)
	if err != nil {
		return 0, fmt.Errorf("creating a memfd: %w", err)
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return 0, err
	}
	return st.Dev, nil
}

// refuse records that a process can't move.
func (sc *scanner) refuse(p *process, fix, reason string, args ...any) {
	sc.findings = append(sc.findings, finding{container: p.container, process: p, reason: fmt.Sprintf(reason, args...), fix: fix, seen: 1})
}

// refuseIfPersistent records an obstacle that counts only if it persists. The reason must be the same in every scan.
func (sc *scanner) refuseIfPersistent(p *process, fix, reason string, args ...any) {
	sc.refuseIfSame(p, "", fix, reason, args...)
}

// refuseIfSame is refuseIfPersistent for obstacles that share a reason. of tells them apart.
func (sc *scanner) refuseIfSame(p *process, of, fix, reason string, args ...any) {
	sc.findings = append(sc.findings, finding{container: p.container, process: p, reason: fmt.Sprintf(reason, args...), fix: fix, transient: true, of: of, seen: 1})
}

// refuseIfStuck is refuseIfSame for an obstacle that a slow node can prolong.
func (sc *scanner) refuseIfStuck(p *process, of, fix, reason string, args ...any) {
	sc.refuseIfSame(p, of, fix, reason, args...)
	sc.findings[len(sc.findings)-1].patient = true
}

// refuseContainer records that a container can't move, without naming a process.
func (sc *scanner) refuseContainer(c *container, fix, reason string, args ...any) {
	sc.findings = append(sc.findings, finding{container: c, reason: fmt.Sprintf(reason, args...), fix: fix, seen: 1})
}

// addHolder records that a process holds an object.
func (sc *scanner) addHolder(kind string, ino uint64, p *process) {
	key := object{kind, ino}
	if !slices.Contains(sc.objects[key], p) {
		sc.objects[key] = append(sc.objects[key], p)
	}
}

// checkSharing finds objects that containers share. CRIU dumps each container separately, so each would get its own copy.
func (sc *scanner) checkSharing() {
	for key, holders := range sc.objects {
		first := holders[0]
		i := slices.IndexFunc(holders, func(p *process) bool { return p.container != first.container })
		what, ok := map[string]string{"socket": "a socket", "pipe": "a pipe", "memory": "memory", "huge": "huge pages"}[key.kind]
		if i < 0 || !ok { // checkAttached handles System V segments
			continue
		}
		other := holders[i]
		sc.refuse(other, "use TCP or files in a volume between containers",
			"it shares %s with %s (pid %d) of container %s", what, first.name, first.nsPID, first.container.Name)
	}
}

// checkAttached refuses a second container that has System V shared memory attached. CRIU restores segments together with their
// attached processes, and sees only one container at a time (criu/ipc_ns.c, criu/shmem.c).
func (sc *scanner) checkAttached() {
	var first *process
	for _, c := range sc.containers {
		switch {
		case c.attached == nil:
		case first == nil:
			first = c.attached
		default:
			sc.refuse(c.attached, "share files in /dev/shm instead",
				"it is attached to System V shared memory, as is %s (pid %d) of container %s", first.name, first.nsPID, first.container.Name)
		}
	}
}

// order sorts findings by container, process and reason.
func (sc *scanner) order(a, b finding) int {
	pid := func(f finding) int {
		if f.process == nil {
			return 0
		}
		return f.process.nsPID
	}
	return cmp.Or(
		slices.Index(sc.containers, a.container)-slices.Index(sc.containers, b.container), pid(a)-pid(b), strings.Compare(a.reason, b.reason),
	)
}
