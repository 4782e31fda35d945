package memory

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// object is something that processes map together: anonymous shared memory, a memfd, System V memory, a file on tmpfs. It is read
// by a descriptor of its own, since no single process has to have touched all of it.
type object struct {
	fd   int    // -1 if it isn't memory but a file on a disk, or a device
	seen uint64 // the last scan that met it

	id      pager.Space // if it has one of its own
	present []span      // then, at the last scan
	page    uint64      // then, unless it is named: the size of its pages, in bytes
	named   bool        // then: it is a file that was found by its name

	anonymous   bool // nobody has it open: who writes to it maps it
	followed    bool // in this scan
	last, now   sharers
	sentinel    sentinel
	attachments attachments // of a segment
}

// segment is where a space stands for an object, or for a part of one.
type segment struct {
	span
	offset uint64
	object *object
}

// openObject opens what a process has mapped there; proc_pid_map_files(5) leads also to what has no name any more.
func openObject(pid int, m mapping) (*object, error) {
	path := fmt.Sprintf("/proc/%d/map_files/%x-%x", pid, m.start, m.end)
	var at unix.Statfs_t
	look, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(look)
	if err := unix.Fstatfs(look, &at); err != nil {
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

// pages calls visit for the parts of a range of the object that hold something: lseek(2), SEEK_DATA.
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
		if errors.Is(err, unix.ENXIO) { // made shorter just now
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

// read reads whole pages; behind the end of the object there are zeros, as in the last page of a file.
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

// sharedAt is the segment that an address is in.
func (s *space) sharedAt(address uint64) *segment {
	if i := s.segmentBehind(address); i < len(s.shared) && s.shared[i].start <= address {
		return &s.shared[i]
	}
	return nil
}

// privateUntil is where the next segment begins.
func (s *space) privateUntil(address uint64) uint64 {
	if i := s.segmentBehind(address); i < len(s.shared) {
		return s.shared[i].start
	}
	return math.MaxUint64
}

// segmentBehind is the index of the first segment that ends behind an address.
func (s *space) segmentBehind(address uint64) int {
	i, _ := slices.BinarySearchFunc(s.shared, address, func(seg segment, at uint64) int {
		if seg.end <= at {
			return -1
		}
		return 1
	})
	return i
}
