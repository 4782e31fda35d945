package memory

import (
	"bytes"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// mapping is a line of /proc/PID/maps: proc_pid_maps(5).
type mapping struct {
	span
	private   bool
	anonymous bool // and what is discarded of it leaves no trace in the page table: not so for huge pages of hugetlbfs
	ownHuge   bool // private and anonymous huge pages, though the kernel shows a file for them
	code      bool // may be executed
	offset    uint64
	object    objectKey // what is mapped; zero for private anonymous memory
}

// objectKey identifies what is mapped: the numbers that the kernel shows for it.
type objectKey struct {
	device  uint64 // major<<32 | minor
	inode   uint64
	systemV bool // a segment, whose id is in inode; other shared memory may have the same number, on the same device
}

// mapsReader reads lists of mappings; its buffer is used again.
type mapsReader struct {
	buffer   []byte
	mappings []mapping
}

// read lists the mappings of the address space that the open maps file belongs to, in the order of their addresses: none if
// that is gone. The list is good until the next call.
func (r *mapsReader) read(fd int) ([]mapping, error) {
	const chunk = 64 << 10 // the kernel gives at most a page a call; room for it is made ahead
	r.buffer, r.mappings = r.buffer[:0], r.mappings[:0]
	for {
		if cap(r.buffer)-len(r.buffer) < chunk/2 {
			r.buffer = append(make([]byte, 0, 2*cap(r.buffer)+chunk), r.buffer...)
		}
		n, err := unix.Pread(fd, r.buffer[len(r.buffer):cap(r.buffer)], int64(len(r.buffer)))
		if errors.Is(err, unix.ESRCH) {
			return nil, nil
		}
		if err != nil {
			return nil, fmt.Errorf("listing mappings: %w", err)
		}
		if n == 0 {
			break
		}
		r.buffer = r.buffer[:len(r.buffer)+n]
	}
	for rest := r.buffer; len(rest) > 0; {
		line, after, _ := bytes.Cut(rest, []byte{'\n'})
		rest = after
		if m, ok := parseMapping(line); ok && m.end > m.start && (len(r.mappings) == 0 || m.start >= r.mappings[len(r.mappings)-1].end) {
			r.mappings = append(r.mappings, m)
		}
	}
	return r.mappings, nil
}

// parseMapping reads "start-end perms offset major:minor inode name". It isn't ok for what the kernel put there.
func parseMapping(line []byte) (m mapping, ok bool) {
	var major, minor uint64
	m.start, line = number(line, 16)
	m.end, line = number(line, 16)
	perms, line, _ := bytes.Cut(line, []byte{' '})
	m.offset, line = number(line, 16)
	major, line = number(line, 16)
	minor, line = number(line, 16)
	m.object.inode, line = number(line, 10)
	m.object.device = major<<32 | minor
	name := bytes.TrimLeft(line, " ")
	if len(perms) != 4 {
		return m, false
	}
	for _, kernels := range [...]string{"[vdso]", "[vvar", "[vsyscall]", "[uprobes]"} {
		if bytes.HasPrefix(name, []byte(kernels)) {
			return m, false
		}
	}
	m.private, m.code = perms[3] == 'p', perms[2] == 'x'
	if bytes.HasPrefix(name, []byte("/SYSV")) { // ipc/shm.c
		m.object = objectKey{inode: m.object.inode, systemV: true}
	}
	m.ownHuge = m.private && bytes.HasPrefix(name, []byte(anonymousHuge))
	m.anonymous = m.private && m.object.inode == 0
	return m, true
}

// number reads a number, and what follows behind the character that ends it.
func number(line []byte, base uint64) (uint64, []byte) {
	var n uint64
	for i, c := range line {
		switch {
		case c >= '0' && c <= '9':
			n = n*base + uint64(c-'0')
		case base == 16 && c >= 'a' && c <= 'f':
			n = n*base + uint64(c-'a') + 10
		default:
			return n, line[i+1:]
		}
	}
	return n, nil
}
