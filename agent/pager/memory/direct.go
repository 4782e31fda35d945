package memory

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// Direct I/O (O_DIRECT), which databases use, lets a disk write to memory without going through the page tables. The kernel
// records the write when it hands the page to the disk (mm/gup.c). Data that arrives after the page was write-protected again,
// or its soft-dirty bit was cleared, goes unnoticed. Pages are therefore read only after the I/O that was in flight at that
// time has completed.

// awaitDirectIO pauses the pod briefly so that direct I/O completes. It runs after a scan has protected pages and before they
// are read. If the pod can't be paused, the next scan reports this scan's pages again.
func (r *round) awaitDirectIO(ctx context.Context) error {
	var direct []*space
	for _, s := range r.spaces {
		if _, none := s.tracker.(hash); !none && !r.frozen && r.alive[s.id] && s.readsDirectly() {
			direct = append(direct, s)
		}
	}
	if len(direct) == 0 {
		return nil
	}
	if r.memory.pause != nil {
		still, err := r.memory.pause(ctx)
		if still || err != nil {
			return err
		}
	}
	r.memory.log.Debug("memory that was written is sent twice, as a disk may be writing to it")
	r.unsure = true
	for _, s := range direct {
		s.again = s.given
	}
	return nil
}

// readsDirectly reports whether a process has a file open with O_DIRECT. If in doubt, it returns true.
func (s *space) readsDirectly() bool {
	dir, err := os.Open(s.task + "fd")
	if err != nil {
		return !gone(err)
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return !gone(err)
	}
	for _, name := range names {
		var first [1]byte
		if n, err := unix.Readlinkat(int(dir.Fd()), name, first[:]); n == 0 || err != nil || first[0] != '/' {
			continue // not a file (a socket, for example), or just closed
		}
		if info, err := os.ReadFile(s.task + "fdinfo/" + name); !errors.Is(err, os.ErrNotExist) && isDirect(info) {
			return true
		}
	}
	return false
}

// isDirect checks the octal flags of an open file for O_DIRECT; see proc_pid_fdinfo(5).
func isDirect(info []byte) bool {
	for line := range bytes.Lines(info) {
		if text, ok := bytes.CutPrefix(line, []byte("flags:")); ok {
			flags, err := strconv.ParseUint(string(bytes.TrimSpace(text)), 8, 64)
			return err != nil || flags&unix.O_DIRECT != 0
		}
	}
	return true
}
