package preflight

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// checkIPC checks the objects in the pod's IPC namespace. They exist even if no process has them open.
func (sc *scanner) checkIPC() error {
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/ipc", sc.containers[0].Init))
	if isGone(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("opening the pod's IPC namespace: %w", err)
	}
	defer ns.Close()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits and is not reused
		err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWIPC)
		if err == nil {
			sc.checkSystemV()
			err = sc.checkMessageQueues()
		}
		done <- err
	}()
	if err := <-done; err != nil {
		return fmt.Errorf("listing the pod's IPC objects: %w", err)
	}
	return nil
}

// checkSystemV runs in the pod's IPC namespace.
func (sc *scanner) checkSystemV() {
	if slices.ContainsFunc(systemV("sem", "otime"), func(used string) bool { return used != "0" }) {
		sc.relies(nil, preserve.SemaphoreUndo)
		sc.relies(nil, preserve.SystemVState)
	}
	if len(systemV("msg", "msqid")) > 0 {
		sc.relies(nil, preserve.SystemVState)
	}
	if forced, _ := os.ReadFile("/proc/sys/kernel/shm_rmid_forced"); string(forced) == "1\n" && slices.Contains(systemV("shm", "nattch"), "0") {
		sc.refuseContainer(sc.containers[0], "attach the segment, or unset kernel.shm_rmid_forced", "a System V shared memory segment is not attached, and a dump would remove it")
	}
}

// systemV returns a column of a table in /proc/sysvipc (sysvipc(7)). A kernel without System V IPC has no rows.
func systemV(table, column string) (values []string) {
	text, _ := os.ReadFile("/proc/sysvipc/" + table)
	head, rows, _ := strings.Cut(string(text), "\n")
	at := slices.Index(strings.Fields(head), column)
	for row := range strings.Lines(rows) {
		if fields := strings.Fields(row); at >= 0 && at < len(fields) {
			values = append(values, fields[at])
		}
	}
	return values
}

// checkMessageQueues runs in the pod's IPC namespace. CRIU does not dump POSIX message queues. They show only in an mqueue file
// system, which this mounts without attaching it anywhere.
func (sc *scanner) checkMessageQueues() error {
	config, err := unix.Fsopen("mqueue", unix.FSOPEN_CLOEXEC)
	if errors.Is(err, unix.ENODEV) { // the kernel has no such queues
		return nil
	}
	if err != nil {
		return os.NewSyscallError("fsopen", err)
	}
	defer unix.Close(config)
	if err := unix.FsconfigCreate(config); err != nil {
		return os.NewSyscallError("fsconfig", err)
	}
	root, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("fsmount", err)
	}
	defer unix.Close(root)
	queues, err := os.ReadDir(fmt.Sprintf("/proc/thread-self/fd/%d", root))
	for _, q := range queues {
		sc.refuseContainer(sc.containers[0], "use another kind of queue, or remove it", "it has the POSIX message queue /%s", q.Name())
	}
	return err
}
