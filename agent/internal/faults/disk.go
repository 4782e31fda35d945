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

// checkOwnDisk fails unless filling the store's file system takes space from drover only. Other types than ext4 and XFS may
// share a pool, or use memory.
func checkOwnDisk(store, runDir string) error {
	dir, err := filepath.EvalSymlinks(store)
	if err != nil {
		return err
	}
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != dir, false })
	if err != nil {
		return err
	}
	shared := fmt.Errorf("%s is not an ext4 or XFS file system of its own, so filling it could stop the host's logs and logins; "+
		"mount one there, or use --lab", store)
	if len(mounts) == 0 {
		return shared
	}
	m := mounts[len(mounts)-1]
	onIt := func(path string) bool {
		var st unix.Stat_t
		return unix.Stat(path, &st) == nil && st.Dev == unix.Mkdev(uint32(m.Major), uint32(m.Minor))
	}
	if m.Root != "/" || m.FSType != "ext4" && m.FSType != "xfs" || !onIt(dir) || onIt("/") || onIt("/var/log") || onIt(runDir) {
		return shared
	}
	return nil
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
