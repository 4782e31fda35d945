package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/units"
)

// ownDisk reports whether filling the store's file system takes space from drover only. On a shared one it could stop the host's
// logs and logins. Other types than ext4 and XFS may share a pool, or use memory.
func ownDisk(store, runDir string) bool {
	dir, _ := filepath.EvalSymlinks(store)
	mounts, _ := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != dir, false })
	if len(mounts) == 0 {
		return false
	}
	m := mounts[len(mounts)-1]
	onIt := func(path string) bool {
		var st unix.Stat_t
		return unix.Stat(path, &st) == nil && st.Dev == unix.Mkdev(uint32(m.Major), uint32(m.Minor))
	}
	return m.Root == "/" && (m.FSType == "ext4" || m.FSType == "xfs") && onIt(dir) && !onIt("/") && !onIt("/var/log") && !onIt(runDir)
}

// ballast fills a file system with a file that has no name, so the kernel frees it when the worker exits.
type ballast struct {
	dir  string
	file *os.File
	size int64
}

func (b *ballast) inject(context.Context) (err error) {
	if b.file, err = os.OpenFile(b.dir, unix.O_TMPFILE|os.O_WRONLY, 0o600); err != nil {
		return err
	}
	return b.fill()
}

// fill allocates ever smaller pieces, until the file system refuses a single block.
func (b *ballast) fill() error {
	const block, largest = 4 << 10, 1 << 30
	for piece := int64(largest); piece >= block; {
		switch err := unix.Fallocate(int(b.file.Fd()), 0, b.size, piece); {
		case err == nil:
			b.size += piece
		case errors.Is(err, unix.ENOSPC):
			piece /= 2
		case !errors.Is(err, unix.EINTR):
			return fmt.Errorf("filling %s: %w", b.dir, err)
		}
	}
	return nil
}

// poll also takes the space that was freed meanwhile, such as by evicting the cache.
func (b *ballast) poll() measurement {
	if err := b.fill(); err != nil {
		return measurement{detail: err.Error(), over: true}
	}
	return measurement{hit: true, detail: fmt.Sprintf("took the last %s of %s", units.Size(b.size), b.dir)}
}

func (b *ballast) release() {
	if b.file != nil {
		_ = b.file.Truncate(0) // XFS frees a closed file only later
		_ = b.file.Close()
	}
}

// fullQuota makes a store on a shared disk refuse new data, by holding its FIFO open. The disk itself stays as it is.
type fullQuota struct {
	fifo    string
	fd      int
	refused int
}

func (q *fullQuota) inject(context.Context) error {
	err := unix.Mkfifo(q.fifo, 0o600)
	if err == nil || errors.Is(err, unix.EEXIST) {
		q.fd, err = unix.Open(q.fifo, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	}
	if err != nil {
		return fmt.Errorf("opening %s: %w", q.fifo, err)
	}
	return nil
}

func (q *fullQuota) poll() measurement {
	if n, err := unix.Read(q.fd, make([]byte, 4096)); err == nil {
		q.refused += n
	}
	detail := "the store refused " + count(q.refused, "write", "writes") + "; its disk is shared, so it was not filled"
	return measurement{hit: q.refused > 0, detail: detail}
}

func (q *fullQuota) release() {
	if q.fd > 0 {
		_ = unix.Close(q.fd)
	}
}
