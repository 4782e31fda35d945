package memory

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
	"github.com/drover-mesh/drover/agent/pager"
)

// space is the address space of a process. After an exec, its files still refer to the old address space and read as empty.
type space struct {
	id  pager.Space
	pid int // on the host
	// task is the /proc directory of a live thread, since the main thread may have exited.
	task string

	process, maps, pagemap, mem int // descriptors; process is a pidfd

	tracker tracker
	tries   int    // attempts to start tracking
	present []span // at the last scan
	given   []span // reported as written by the last scan
	again   []span // to be reported again
	shared  []segment
	entry   entry
}

// openSpace opens the address space of a process. It returns nil and no error if the process has exited or still uses its
// parent's address space.
func openSpace(container string, pid int) (*space, error) {
	id, err := identify(pid)
	if gone(err) || id.zombie && !threaded(pid) || err == nil && sharesAddressSpace(pid, id.parent) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	s := &space{id: pager.Space{Container: container, Pid: id.inner}, pid: pid, tracker: hash{}, process: -1, maps: -1, pagemap: -1, mem: -1}
	if err := s.open(id); err != nil {
		s.close()
		if gone(err) {
			return nil, nil
		}
		return nil, fmt.Errorf("opening the memory of process %d: %w", pid, err)
	}
	return s, nil
}

func (s *space) open(id identity) (err error) {
	if s.process, err = unix.PidfdOpen(s.pid, 0); err != nil {
		return err
	}
	dir := fmt.Sprintf("/proc/%d/", s.pid)
	if id.zombie { // its main thread has exited, but others are alive
		task, err := liveTask(dir)
		if err != nil {
			return err
		}
		dir = task
	}
	s.task = dir
	// Each file binds to the current address space when it is opened. maps is used to detect an exec, so it is opened first: no
	// other file may refer to an older address space.
	for _, file := range []struct {
		name string
		fd   *int
	}{{"maps", &s.maps}, {"pagemap", &s.pagemap}, {"mem", &s.mem}} {
		if *file.fd, err = unix.Open(dir+file.name, unix.O_RDONLY|unix.O_CLOEXEC, 0); err != nil {
			return err
		}
	}
	return nil
}

// threaded reports whether a process has more than one thread.
func threaded(pid int) bool {
	tasks, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	return err == nil && len(tasks) > 1
}

// liveTask returns the directory of a thread that has an address space.
func liveTask(dir string) (string, error) {
	tasks, err := os.ReadDir(dir + "task")
	if err != nil {
		return "", err
	}
	for _, task := range tasks {
		path := dir + "task/" + task.Name() + "/"
		if line, err := os.ReadFile(path + "statm"); err == nil && line[0] != '0' {
			return path, nil
		}
	}
	return "", unix.ESRCH
}

// gone reports whether err means that the process has exited.
func gone(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESRCH)
}

// lives reports whether the process still exists, so that its pid has not been reused.
func (s *space) lives() bool {
	return unix.PidfdSendSignal(s.process, 0, nil, 0) == nil
}

// ended reports whether the address space is gone, which includes a zombie.
func (s *space) ended() bool {
	var first [1]uint64
	n, err := pagetable.Read(s.pagemap, 0, first[:])
	return err == nil && n == 0
}

// over reports whether the mappings can no longer be listed: the address space is gone, or the thread through which it was
// opened has exited.
func (s *space) over() bool {
	var first [1]byte // the kernel formats only as many mappings as are read
	n, err := unix.Pread(s.maps, first[:], 0)
	return errors.Is(err, unix.ESRCH) || err == nil && n == 0
}

// release ends tracking.
func (s *space) release() error {
	err := s.tracker.release()
	s.tracker = hash{}
	return err
}

// close closes the files of a space that is released, or gone.
func (s *space) close() {
	for _, fd := range []int{s.process, s.maps, s.pagemap, s.mem} {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
}
