package process

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// InnerPID returns the ID of a process in its container; see NSpid in proc_pid_status(5). It fails for a process of the host.
func InnerPID(pid int) (int, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, line, _ := strings.Cut(string(status), "\nNSpid:")
	line, _, _ = strings.Cut(line, "\n")
	ids := strings.Fields(line)
	if len(ids) < 2 {
		return 0, fmt.Errorf("process %d is not in a container", pid)
	}
	return strconv.Atoi(ids[len(ids)-1])
}

// Descriptor is a file descriptor of a process.
type Descriptor struct{ PID, FD int }

// Same reports whether two descriptors share an open file.
func (d Descriptor) Same(other Descriptor) bool {
	const kcmpFile = 0 // KCMP_FILE of kcmp(2)
	order, _, errno := unix.Syscall6(unix.SYS_KCMP, uintptr(d.PID), uintptr(other.PID), kcmpFile, uintptr(d.FD), uintptr(other.FD), 0)
	return errno == 0 && order == 0
}
