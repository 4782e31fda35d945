package memory

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// object is memory that several processes can map: anonymous shared memory, a memfd, a System V segment or a file on tmpfs. It
// is read through its own descriptor, because there may be no single process that has touched all of it.
type object struct {
	fd   int    // -1 for a file on disk or a device
	seen uint64 // the last scan that found it

	id      pager.Space // its own space, if it has one
	present []span      // with id: its pages at the last scan
	page    uint64      // with id, unless named: its page size in bytes
	named   bool        // with id: it is a file that was found by name

	anonymous   bool // no process has it open, so it can be written only through mappings
	followed    bool // its sharers are tracked in this scan
	last, now   sharers
	sentinel    sentinel
	attachments attachments // of a segment
}

// segment is a range of a space whose pages are read from an object.
type segment struct {
	span
	offset uint64
	object *object
}

// openObject opens the object behind a mapping. proc_pid_map_files(5) also works for deleted files.
func openObject(pid int, m mapping) (*object, error) {
	path := fmt.Sprintf("/proc/%d/map_files/%x-%x", pid, m.start, m.end)
	var at unix.Statfs_t
	pathFd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(pathFd)
	if err := unix.Fstatfs(pathFd, &at); err != nil {
		return nil, err
	}
	if at.Type != unix.TMPFS_MAGIC && at.Type != unix.HUGETLBFS_MAGIC {
		return &object{fd: -1}, nil
	}
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return &object{fd: fd}, nil
}

// pages calls visit for the parts of a range that hold data; see SEEK_DATA in lseek(2).
func (o *object) pages(from, to uint64, visit func(from, to uint64)) error {
	for from < to {
		data, err := unix.Seek(o.fd, int64(from), unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && uint64(data) >= to {
			return nil
		}
		if err != nil {
			return err
		}
		hole, err := unix.Seek(o.fd, data, unix.SEEK_HOLE)
		if errors.Is(err, unix.ENXIO) { // just truncated
			return nil
		}
		if err != nil {
			return err
		}
		until := (uint64(hole) + pager.PageSize - 1) &^ (pager.PageSize - 1)
		visit(uint64(data)&^(pager.PageSize-1), min(until, to))
		from = until
	}
	return nil
}

func (o *object) close() {
	o.sentinel.close()
	if o.fd >= 0 {
		unix.Close(o.fd)
		o.fd = -1
	}
}

// read reads whole pages at an address of the space.
func (s *segment) read(from uint64, into []byte) int {
	return s.object.read(s.offset+from-s.start, into)
}

// read reads whole pages. It pads the object's last page with zeros.
func (o *object) read(offset uint64, into []byte) int {
	n := 0
	for n < len(into) {
		k, err := unix.Pread(o.fd, into[n:], int64(offset)+int64(n))
		if err != nil {
			return whole(n)
		}
		if k == 0 {
			break
		}
		n += k
	}
	if n == 0 {
		return 0
	}
	end := (n + pager.PageSize - 1) &^ (pager.PageSize - 1)
	clear(into[n:end])
	return end
}

// sharedAt returns the segment that contains address, or nil.
func (s *space) sharedAt(address uint64) *segment {
	if i := s.segmentBehind(address); i < len(s.shared) && s.shared[i].start <= address {
		return &s.shared[i]
	}
	return nil
}

// privateUntil returns the start of the next segment.
func (s *space) privateUntil(address uint64) uint64 {
	if i := s.segmentBehind(address); i < len(s.shared) {
		return s.shared[i].start
	}
	return math.MaxUint64
}

// segmentBehind returns the index of the first segment that ends after address.
func (s *space) segmentBehind(address uint64) int {
	i, _ := slices.BinarySearchFunc(s.shared, address, func(seg segment, at uint64) int {
		if seg.end <= at {
			return -1
		}
		return 1
	})
	return i
}
