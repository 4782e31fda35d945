package pod

import (
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// descriptorsDir lists the open files of this process. A container's /proc does not show them, so open it before
// entering one.
const descriptorsDir = "/proc/self/fd"

// openRegular reopens an O_PATH handle if it refers to a regular file. A pod can create device nodes and FIFOs, and
// opening one could affect the host or block forever. descriptors is the open descriptorsDir.
func openRegular(descriptors, handle *os.File, flags int) (*os.File, error) {
	info, err := handle.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", handle.Name())
	}
	fd, err := unix.Openat(int(descriptors.Fd()), strconv.Itoa(int(handle.Fd())), flags|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: handle.Name(), Err: err}
	}
	return os.NewFile(uintptr(fd), handle.Name()), nil
}
