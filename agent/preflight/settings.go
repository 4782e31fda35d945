package preflight

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// Types of kcmp(2).
const kcmpFiles, kcmpFS = 2, 3

// checkSettings finds settings of a process and its threads that a move may lose.
func (sc *scanner) checkSettings(p *process) error {
	if p.exited() {
		return nil
	}
	if strings.HasPrefix(p.status["State"], "T") && strings.Contains(procText(p.pid, "cgroup"), ":freezer:") { // cgroup v1
		sc.relies(p, preserve.StoppedProcesses)
	}
	threads, err := numbers(fmt.Sprintf("/proc/%d/task", p.pid))
	if err != nil {
		return err
	}
	for _, tid := range threads {
		if hasOwnSettings(tid) {
			sc.relies(p, preserve.ProcessSettings)
		}
		if sc.landlocked != nil && sc.landlocked(tid) {
			sc.harm(p, preserve.Landlock, "", "it is restricted by Landlock, and would run without those restrictions")
		}
		// CRIU gives all threads those of the main thread (criu/pie/restorer.c). A thread that is exiting has none.
		if unshared(kcmpFiles, p.pid, tid) {
			sc.refuseIfSame(p, fmt.Sprint(tid), "use a process instead of that thread", "one of its threads has a descriptor table of its own (CLONE_FILES)")
		} else if unshared(kcmpFS, p.pid, tid) && procLink(tid, "cwd") != "" {
			sc.checkOwnDirectory(p, tid)
		}
	}
	return nil
}

// checkOwnDirectory checks a thread that has a working directory and umask of its own.
func (sc *scanner) checkOwnDirectory(p *process, tid int) {
	if dir := procLink(tid, "cwd"); dir != "" && dir != procLink(p.pid, "cwd") {
		sc.harm(p, preserve.ThreadDirectory, "", "one of its threads works in %s (CLONE_FS), and would get the main thread's directory", dir)
		return
	}
	sc.warn(p, "restart the container after the move", "one of its threads has a working directory and umask of its own (CLONE_FS), and will share the main thread's")
}

// hasOwnSettings reports whether a thread differs from the agent, from which it has inherited these settings. Others, such as
// mlockall(2), are visible only to the thread itself.
func hasOwnSettings(tid int) bool {
	for _, name := range []string{"personality", "timerslack_ns", "coredump_filter"} {
		if its := procText(tid, name); its != "" && its != procText(os.Getpid(), name) {
			return true
		}
	}
	var its, ours unix.CPUSet
	if unix.SchedGetaffinity(tid, &its) == nil && unix.SchedGetaffinity(0, &ours) == nil && its.Count() < ours.Count() {
		return true
	}
	return ioPriority(tid) > 0 && ioPriority(tid) != ioPriority(0)
}

// ioPriority returns a thread's I/O priority, or -1.
func ioPriority(tid int) int {
	const whoProcess = 1 // IOPRIO_WHO_PROCESS in linux/ioprio.h
	priority, _, _ := unix.Syscall(unix.SYS_IOPRIO_GET, whoProcess, uintptr(tid), 0)
	return int(priority)
}

func unshared(kind, pid, tid int) bool {
	same, err := compare(kind, pid, tid)
	return err == nil && !same
}

// procText returns a file of a thread in /proc, or "" if it can't be read.
func procText(tid int, name string) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", tid, name))
	return string(text)
}

// procLink is procText for a link.
func procLink(tid int, name string) string {
	link, _ := os.Readlink(fmt.Sprintf("/proc/%d/%s", tid, name))
	return link
}
