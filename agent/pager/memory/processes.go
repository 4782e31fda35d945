package memory

import (
	"bytes"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// identity holds fields of /proc/PID/status.
type identity struct {
	inner  int // pid in the innermost PID namespace
	parent int
	zombie bool
}

// identify reads /proc/PID/status: proc_pid_status(5).
func identify(pid int) (identity, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return identity{}, err
	}
	id := identity{inner: pid}
	for line := range bytes.Lines(status) {
		name, value, _ := bytes.Cut(line, []byte{':'})
		fields := bytes.Fields(value)
		if len(fields) == 0 {
			continue
		}
		switch string(name) {
		case "State":
			id.zombie = fields[0][0] == 'Z' || fields[0][0] == 'X'
		case "PPid":
			id.parent, err = strconv.Atoi(string(fields[0]))
		case "NSpid":
			id.inner, err = strconv.Atoi(string(fields[len(fields)-1]))
		}
		if err != nil {
			return identity{}, fmt.Errorf("reading the status of process %d: %w", pid, err)
		}
	}
	return id, nil
}

// Vforked reports whether a process is between vfork and exec, which blocks its parent. It is false for a process that has
// exited.
func Vforked(pid int) bool {
	id, err := identify(pid)
	return err == nil && sharesAddressSpace(pid, id.parent)
}

// sharesAddressSpace reports whether a process shares the address space of another, as between vfork and exec. It needs
// kcmp(2), Linux 3.5.
func sharesAddressSpace(pid, from int) bool {
	const kcmpVM = 1 // KCMP_VM in include/uapi/linux/kcmp.h
	order, _, errno := unix.Syscall6(unix.SYS_KCMP, uintptr(pid), uintptr(from), kcmpVM, 0, 0, 0)
	return errno == 0 && order == 0
}
