package preflight

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/internal/sys/waits"
)

// ioWorker marks the io_uring kernel threads of a process (PF_IO_WORKER in linux/sched.h).
const ioWorker = 0x10

// Scheduling policies (sched(7)) that CRIU can't restore: it saves only priority and niceness (criu/cr-dump.c,
// dump_sched_info).
const (
	schedDeadline = 6
	schedExt      = 7
)

// checkTask checks a process and its threads.
func (sc *scanner) checkTask(p *process) error {
	s := p.status
	// CRIU dumps private memory for each process, even pages that a child still shares with its parent.
	private := s.bytes("RssAnon") + s.bytes("VmSwap")
	sc.report.Memory += private
	sc.report.Private[p.container.Name] += private
	sc.report.Images += s.bytes("VmLck") // criu/mem.c, vma_entry_can_be_lazy
	sc.report.ShadowStacks = sc.report.ShadowStacks || slices.Contains(strings.Fields(s["x86_Thread_features"]), "shstk")
	sc.report.MayFilter = sc.report.MayFilter || s.hasCapability("CapBnd", unix.CAP_NET_ADMIN)
	if tracer := s.number("TracerPid"); tracer != 0 {
		// compel/src/lib/infect.c, compel_wait_task: a process can have only one tracer, and CRIU must be that tracer.
		sc.refuse(p, "detach the debugger", "it is traced by %s", sc.nameOf(tracer))
	}
	if p.exited() {
		if s.number("Threads") > 1 { // criu/seize.c, collect_threads
			sc.refuseIfPersistent(p, "let the main thread wait for the others", "its main thread has exited while other threads are running")
		}
		return nil
	}
	if p.parent != nil {
		sc.checkSharedResources(p)
		sc.checkSession(p)
	}
	threads, err := numbers(fmt.Sprintf("/proc/%d/task", p.pid))
	if err != nil {
		return err
	}
	slices.Sort(threads)
	for _, tid := range threads {
		if err := sc.checkThread(p, tid); err != nil && !isGone(err) {
			return err
		}
	}
	return nil
}

func (sc *scanner) checkThread(p *process, tid int) error {
	s, err := readStat(p.pid, tid)
	if err != nil {
		return err
	}
	sc.countPID(p, tid)
	if waits.Fragile(tid) {
		sc.relies(p, preserve.Waits)
	}
	switch {
	case s.flags&ioWorker != 0: // criu/seize.c treats them as threads of the process, and can't stop them
		sc.refuse(p, fixIOURing, reasonIOURing)
	case s.state == 'D': // the freezer can't stop it; an unchanged switch count means that it is still the same wait
		sc.refuseIfStuck(p, switches(p.pid, tid), "find out what it is waiting for, such as an unresponsive disk or file server",
			"it has been in uninterruptible sleep for %v, and can't be frozen in it", patientConfirmations*pause)
	case s.policy == schedDeadline:
		sc.refuse(p, "run it without SCHED_DEADLINE", "it has the scheduling policy SCHED_DEADLINE, which can't be restored")
	case s.policy == schedExt:
		sc.refuse(p, "run it without SCHED_EXT", "it has the scheduling policy SCHED_EXT, which can't be restored")
	}
	if tid == p.pid {
		return nil
	}
	// CRIU reads the namespaces of the main thread only (criu/namespaces.c, dump_task_ns_ids).
	leader, err := namespaces(p.pid, p.pid, "net", "mnt", "ipc", "uts")
	if err != nil {
		return err
	}
	own, err := namespaces(p.pid, tid, "net", "mnt", "ipc", "uts")
	if err != nil {
		return err
	}
	for _, kind := range []string{"ipc", "mnt", "net", "uts"} {
		if own[kind] != "" && leader[kind] != "" && own[kind] != leader[kind] {
			sc.refuse(p, "keep all threads in the namespaces of their process", "one of its threads is in a %s namespace of its own", namespaceName(kind))
		}
	}
	return nil
}

// switches returns a thread's ID and its number of voluntary context switches.
func switches(pid, tid int) string {
	s, err := readStatusOf(pid, tid)
	if err != nil {
		return ""
	}
	return fmt.Sprint(tid, " ", s["voluntary_ctxt_switches"])
}

// countPID records the container's highest ID, which the target must allow.
func (sc *scanner) countPID(p *process, tid int) {
	nsPID := p.nsPID
	if tid != p.pid {
		s, err := readStatusOf(p.pid, tid)
		if err != nil {
			return
		}
		if ids := s.pids("NSpid"); len(ids) > p.container.level {
			nsPID = ids[p.container.level]
		}
	}
	sc.report.MaxPID = max(sc.report.MaxPID, nsPID)
}

// exited reports whether the process, or its main thread, is a zombie.
func (p *process) exited() bool { return strings.HasPrefix(p.status["State"], "Z") }

// sharedResources lists what processes can share besides files, with the kcmp(2) types. CRIU restores only real threads, and
// descriptor tables shared between parent and child (criu/cr-dump.c, dump_task_kobj_ids).
var sharedResources = []struct {
	kind int
	name string
}{{1, "memory"}, {3, "directories (CLONE_FS)"}, {4, "signal handlers (CLONE_SIGHAND)"}}

func (sc *scanner) checkSharedResources(p *process) {
	for _, t := range sharedResources {
		if same, err := compare(t.kind, p.parent.pid, p.pid); err == nil && same {
			sc.refuseIfStuck(p, "", "use a thread or a separate process instead", "it shares its %s with its parent without being a thread of it", t.name)
			return // vfork shares all of them
		}
	}
}

// checkSession refuses a process whose session CRIU can't create again. It needs the session's leader among the ancestors, and
// makes a stand-in only below the init process (criu/pstree.c, prepare_pstree_ids).
func (sc *scanner) checkSession(p *process) {
	session := p.session()
	if session == p.parent.session() {
		return
	}
	for a := p; a.parent != nil; a = a.parent {
		if a.nsPID == session || a.parent.nsPID == session || a.parent.parent == nil && a.session() == session {
			return
		}
	}
	sc.refuseIfPersistent(p, "run it in the foreground, or let the container's first process adopt it",
		"it has lost the leader of its session, and its parent %s (pid %d) is not the container's first process", p.parent.name, p.parent.nsPID)
}

// session returns the ID of the process's session in its container.
func (p *process) session() int {
	if ids := p.status.pids("NSsid"); len(ids) > p.container.level {
		return ids[p.container.level]
	}
	return 0
}

// compare reports whether two processes share a resource (kcmp(2)).
func compare(kind, a, b int) (same bool, err error) {
	r, _, errno := unix.Syscall6(unix.SYS_KCMP, uintptr(a), uintptr(b), uintptr(kind), 0, 0, 0)
	if errno != 0 {
		return false, errno
	}
	return r == 0, nil
}

// nameOf names a process of the pod or of the host.
func (sc *scanner) nameOf(pid int) string {
	s, err := readStatus(pid)
	if err != nil {
		return fmt.Sprintf("a host process (pid %d)", pid)
	}
	pid = s.number("Tgid") // TracerPid is a thread ID
	for _, c := range sc.containers {
		for _, p := range c.processes {
			if p.pid == pid {
				return fmt.Sprintf("%s (pid %d)", p.name, p.nsPID)
			}
		}
	}
	return fmt.Sprintf("%s (pid %d on the host)", s["Name"], pid)
}
