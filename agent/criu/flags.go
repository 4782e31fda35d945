package criu

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// flagsDir is the subdirectory of the work directory in which CRIU finds the flags of mappings
// (configs/criu/vmflags.patch).
const flagsDir = "vmflags"

// Flags reports the flags of a process's mappings, as package vmflags does.
type Flags interface {
	Of(pid int) (lines []byte, err error)
}

// writeFlags writes those flags for the processes that CRIU has seized. If they are missing, CRIU finds them itself,
// more slowly.
func (d *Dump) writeFlags() error {
	if d.options.Flags == nil {
		return nil
	}
	dir := filepath.Join(d.options.Work, flagsDir)
	err := os.Mkdir(dir, 0o700)
	if err == nil {
		err = eachProcess(d.options.Freezer.Path(), func(pid int) error {
			lines, err := d.options.Flags.Of(pid)
			if err != nil {
				return nil
			}
			return os.WriteFile(filepath.Join(dir, strconv.Itoa(pid)), lines, 0o600)
		})
	}
	if err != nil {
		return fmt.Errorf("writing the flags of mappings for CRIU: %w", err)
	}
	return nil
}
