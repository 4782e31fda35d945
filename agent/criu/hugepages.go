package criu

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// hugePages holds the kernel's transparent huge page settings, global and per size
// (Documentation/admin-guide/mm/transhuge.rst).
const hugePages = "/sys/kernel/mm/transparent_hugepage"

// HugePagesForAll reports whether this host gives huge pages even to programs that don't request them, as Debian's
// kernels do. On such a host a lazy restore must be started through WithoutHugePages.
//
// The images contain a few pages of lazy memory: those that stack pointers point into. CRIU writes them before it
// registers the surrounding range for page faults. The kernel would then allocate a huge page in place of 512 pages,
// all zero but that one, and the others would never be fetched. CRIU prevents this only if the images have a parent
// (maybe_disable_thp in criu/mem.c).
func HugePagesForAll() (bool, error) {
	switches, err := filepath.Glob(filepath.Join(hugePages, "hugepages-*", "enabled"))
	if err != nil {
		return false, err
	}
	for _, name := range append(switches, filepath.Join(hugePages, "enabled")) {
		text, err := os.ReadFile(name)
		if err != nil && !errors.Is(err, os.ErrNotExist) { // a kernel without transparent huge pages
			return false, fmt.Errorf("reading the transparent huge page settings: %w", err)
		}
		if bytes.Contains(text, []byte("[always]")) {
			return true, nil
		}
	}
	return false, nil
}

// WithoutHugePages execs a command with transparent huge pages disabled for it and its children; see
// PR_SET_THP_DISABLE(2const). The processes that CRIU restores get their original setting back.
func WithoutHugePages(command []string) error {
	path, err := exec.LookPath(command[0])
	if err != nil {
		return err
	}
	if err := unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("disabling transparent huge pages: %w", err)
	}
	return fmt.Errorf("starting %s: %w", path, unix.Exec(path, command, os.Environ()))
}
