package criu

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// flagsDir is where in its work directory CRIU finds the flags of mappings: configs/criu/vmflags.patch.
const flagsDir = "vmflags"

// Flags tells those of a process's mappings, as package vmflags does.
type Flags interface {
	Of(pid int) (lines []byte, err error)
}

// tellFlags writes them down for the processes that CRIU has seized. Where they aren't known it finds them itself, more slowly.
func (d *Dump) tellFlags() error {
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
		return fmt.Errorf("telling CRIU the flags of mappings: %w", err)
	}
	return nil
}
