package fence

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// A Freezer stops the processes of a cgroup and of all its descendants.
type Freezer interface {
	// Order requests a freeze, or a thaw. It doesn't wait.
	Order(still bool) error
	// Still reports whether all processes are frozen, by this freezer or by an ancestor's.
	Still() (bool, error)
	// Close releases the freezer and leaves its state unchanged.
	Close()
}

// ErrGone means that the cgroup no longer exists, and so has no processes.
var ErrGone = errors.New("the cgroup is gone")

// cgroup is a kernel freezer. It keeps its files open, so that using it needs no path lookup, allocation or disk
// access. See the kernel's Documentation/admin-guide/cgroup-v1/freezer-subsystem.rst and cgroup-v2.rst.
type cgroup struct {
	control, stateFD     int // descriptors for requesting and for reading the state
	freeze, thaw, frozen []byte
	buf                  [256]byte
}

// openCgroup opens the freezer of a v1 or v2 cgroup directory.
func openCgroup(dir string) (*cgroup, error) {
	c := &cgroup{control: -1, stateFD: -1}
	files := [2]string{"cgroup.freeze", "cgroup.events"}
	c.freeze, c.thaw, c.frozen = []byte("1"), []byte("0"), []byte("frozen 1")
	if err := unix.Access(filepath.Join(dir, "freezer.state"), unix.F_OK); err == nil {
		files = [2]string{"freezer.state", "freezer.state"}
		c.freeze, c.thaw, c.frozen = []byte("FROZEN"), []byte("THAWED"), []byte("FROZEN")
	}
	var err error
	if c.control, err = unix.Open(filepath.Join(dir, files[0]), unix.O_WRONLY|unix.O_CLOEXEC, 0); err != nil {
		return nil, fmt.Errorf("opening the freezer of %s: %w", dir, err)
	}
	if c.stateFD, err = unix.Open(filepath.Join(dir, files[1]), unix.O_RDONLY|unix.O_CLOEXEC, 0); err != nil {
		c.Close()
		return nil, fmt.Errorf("opening the freezer of %s: %w", dir, err)
	}
	return c, nil
}

func (c *cgroup) Order(still bool) error {
	text := c.thaw
	if still {
		text = c.freeze
	}
	_, err := unix.Pwrite(c.control, text, 0)
	return goneOr(err)
}

func (c *cgroup) Still() (bool, error) {
	n, err := unix.Pread(c.stateFD, c.buf[:], 0)
	if err != nil {
		return false, goneOr(err)
	}
	return bytes.Contains(c.buf[:n], c.frozen), nil
}

func (c *cgroup) Close() {
	for _, fd := range []int{c.control, c.stateFD} {
		if fd >= 0 {
			_ = unix.Close(fd)
		}
	}
}

func goneOr(err error) error {
	if errors.Is(err, unix.ENODEV) { // kernfs returns this for a file whose directory was removed
		return ErrGone
	}
	return err
}
