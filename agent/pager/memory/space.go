package memory

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// space is the address space of a process. Its files stay those of this address space when the process calls exec, and read as
// empty from then on.
type space struct {
	id  pager.Space
	pid int // on the host
	// task is the directory in /proc of a thread that lives: the first may have ended.
	task string

	process, maps, pagemap, mem int // descriptors; process is a pidfd

	tracker tracker
	tries   int    // how often tracking it was tried
	present []span // at the last scan
	given   []span // as written, by the last scan
	again   []span // to be given once more
	shared  []segment
	entry   entry
}

// openSpace opens the address space of a process. There is none, and no error, if the process has ended or has not yet got one
// of its own.
func openSpace(container string, pid int) (*space, error) {
	id, err := identify(pid)
	if gone(err) || id.zombie && !threaded(pid) || err == nil && borrows(pid, id.parent) {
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
	if id.zombie { // its first thread has ended, others live
		task, err := liveTask(dir)
		if err != nil {
			return err
		}
		dir = task
	}
	s.task = dir
	// Each is of the address space that the process has just then. By the first it is seen to have got another, so none may be of an older one.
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

// threaded tells whether a process has more threads than its first.
func threaded(pid int) bool {
	tasks, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	return err == nil && len(tasks) > 1
}

// liveTask is the directory of a thread that has an address space.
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

// gone tells the errors of a process that has ended.
func gone(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESRCH)
}

// lives tells that the process has not ended, so that its number means no other one.
func (s *space) lives() bool {
	return unix.PidfdSendSignal(s.process, 0, nil, 0) == nil
}

// ended tells that the address space is gone, also that of a process which nobody has waited for yet.
func (s *space) ended() bool {
	var first [1]uint64
	n, err := readEntries(s.pagemap, 0, first[:])
	return err == nil && n == 0
}

// over tells that its mappings can't be listed any more: it is gone, or the thread is by which it was opened.
func (s *space) over() bool {
	var first [1]byte // the kernel describes no more of them than are asked for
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
