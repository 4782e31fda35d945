package memory

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

// The kernel's names for shared memory without a file on disk: mm/memfd.c and mm/shmem.c.
const (
	memfdPrefix = "/memfd:"
	zeroPrefix  = "/dev/ze" // the prefix of anonymous with the length of memfdPrefix
	anonymous   = "/dev/zero"
	deleted     = " (deleted)"
)

// sharedDevices returns the devices that the kernel reports for memfds and anonymous shared memory, with their page sizes.
func sharedDevices(huge bool) (map[uint64]uint64, error) {
	device, err := sharedDevice(0)
	sizes := map[uint64]uint64{device: pager.PageSize}
	if huge {
		addHugeDevices(sizes)
	}
	return sizes, err
}

// sharedDevice returns the device of a memfd with the given flags.
func sharedDevice(flags int) (uint64, error) {
	fd, err := unix.MemfdCreate("probe", unix.MFD_CLOEXEC|flags)
	if err != nil {
		return 0, fmt.Errorf("looking for shared memory: %w", err)
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return 0, fmt.Errorf("looking for shared memory: %w", err)
	}
	return keyOf(st.Dev, st.Ino).device, nil
}

// keyOf returns the key under which an open file appears in mappings.
func keyOf(device, inode uint64) objectKey {
	return objectKey{device: uint64(unix.Major(device))<<32 | uint64(unix.Minor(device)), inode: inode}
}

// hasOwnSpace reports whether a mapping is of an object that has its own space. Files and segments must already have been
// discovered.
func (r *round) hasOwnSpace(at mapping) bool {
	if o := r.memory.objects[at.object]; o != nil && (o.named || at.object.systemV) {
		return r.memory.shared[o.id] == o
	}
	return at.object.inode != 0 && r.memory.apart[at.object.device] != 0 && !at.ownHuge
}

// meetOpen discovers the memfds that a process has open, since it need not have mapped them.
func (r *round) meetOpen(s *space) error {
	if r.memory.apart == nil {
		return nil
	}
	dir, err := os.Open(fmt.Sprintf("/proc/%d/fd", s.pid))
	if err != nil {
		return err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return err
	}
	var link [len(memfdPrefix)]byte
	for _, name := range names {
		n, err := unix.Readlinkat(int(dir.Fd()), name, link[:])
		if err != nil || string(link[:n]) != memfdPrefix && string(link[:n]) != zeroPrefix {
			continue // another kind of file, or just closed
		}
		var st unix.Stat_t
		if unix.Fstatat(int(dir.Fd()), name, &st, 0) != nil {
			continue
		}
		key := keyOf(st.Dev, st.Ino)
		if r.memory.apart[key.device] == 0 {
			continue
		}
		if err := r.meet(key, fmt.Sprintf("/proc/%d/fd/%s", s.pid, name)); err != nil {
			return err
		}
		if o := r.memory.objects[key]; o != nil {
			o.anonymous, o.followed = false, false
		}
	}
	return nil
}

// meet adds an object that has its own space to this scan. It is not an error if path has disappeared.
func (r *round) meet(key objectKey, path string) error {
	o := r.memory.objects[key]
	if o == nil {
		var err error
		if o, err = openShared(key, path, r.memory.apart[key.device]); o == nil || err != nil {
			return err
		}
		r.addShared(key, o)
	}
	r.see(o)
	return nil
}

func (r *round) addShared(key objectKey, o *object) {
	r.memory.objects[key], r.memory.shared[o.id] = o, o
	o.present = r.memory.rested[o.id]
	delete(r.memory.rested, o.id)
}

// see queues an object once per scan. It is scanned after all processes that may map it.
func (r *round) see(o *object) {
	if o.seen != r.memory.scans {
		o.seen = r.memory.scans
		o.last, o.now = o.now, sharers{}
		r.apart = append(r.apart, o)
	}
}

// openShared opens the object at a path in /proc, which has the given page size. It returns nil if the path is gone or now
// refers to something else.
func openShared(key objectKey, path string, page uint64) (*object, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, nil
	}
	o := &object{fd: fd, page: page}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || keyOf(st.Dev, st.Ino) != key {
		o.close()
		return nil, err
	}
	name, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd))
	if err != nil || key.inode > math.MaxUint32 {
		o.close()
		return nil, errors.Join(err, fmt.Errorf("shared memory %s has the number %d, which is more than can be sent", path, key.inode))
	}
	name = strings.TrimPrefix(strings.TrimSuffix(name, deleted), memfdPrefix)
	o.anonymous = name == anonymous || name == anonymousHuge
	o.id = pager.Shared(name, int(key.inode)).Sized(int64(page))
	return o, nil
}

// scanShared finds the pages of an object and, if its sharers are tracked, which were written. The first page always counts as
// present, so that the target also learns about an empty object.
func (r *round) scanShared(o *object) error {
	var st unix.Stat_t
	if err := unix.Fstat(o.fd, &st); err != nil {
		return err
	}
	size := uint64(st.Size+pager.PageSize-1) &^ (pager.PageSize - 1)
	var present []span
	if r.frozen && o.now.complete { // searching for holes takes as long as querying two sharers
		present = both(either(o.present, o.now.written), []span{{0, size}})
	} else if size > 0 {
		var err error
		if present, err = r.held(o, size); err != nil {
			return fmt.Errorf("looking at %v: %w", o.id, err)
		}
	}
	written, known := r.writtenTo(o, size, present)
	if !known {
		written = present
		r.found.Guessed += count(written)
	}
	r.found.Written = runs(r.found.Written, o.id, written)
	r.found.Freed = runs(r.found.Freed, o.id, minus(o.present, present))
	r.found.Present += count(present)
	o.present = present
	return nil
}

// held returns the first page and all allocated pages of an object of size bytes.
func (r *round) held(o *object, size uint64) ([]span, error) {
	if o.page > pager.PageSize {
		pages, err := o.hugePages(size)
		if err == nil {
			return either([]span{{0, o.page}}, pages), nil
		}
		r.memory.log.Debug("huge pages are read with their holes", "space", o.id, "error", err)
		o.now.watched = false // the sentinel would fill the holes
	}
	var pages []span
	err := o.pages(0, size, func(from, to uint64) { pages = add(pages, span{from, to}) })
	return either([]span{{0, pager.PageSize}}, pages), err
}
