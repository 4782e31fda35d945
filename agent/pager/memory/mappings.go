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
	anonymous bool // its discarded pages leave no trace in the page table; false for hugetlbfs
	ownHuge   bool // private anonymous huge pages, although the kernel shows a file for them
	code      bool // executable
	offset    uint64
	object    objectKey // the mapped object; zero for private anonymous memory
}

// objectKey identifies a mapped object by the numbers that the kernel reports for it.
type objectKey struct {
	device  uint64 // major<<32 | minor
	inode   uint64
	systemV bool // inode is a segment's id, which other shared memory on the same device may also have
}

// mapsReader reads lists of mappings and reuses its buffers.
type mapsReader struct {
	buffer   []byte
	mappings []mapping
}

// read returns the mappings in the open maps file fd, sorted by address, or none if the address space is gone. The result is
// valid until the next call.
func (r *mapsReader) read(fd int) ([]mapping, error) {
	const chunk = 64 << 10 // the kernel returns at most a page per call, so grow the buffer first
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

// parseMapping parses "start-end perms offset major:minor inode name". ok is false for the kernel's own mappings, such as the
// vDSO.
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

// number parses a number and returns it with the text after its delimiter.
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
