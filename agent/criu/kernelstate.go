package criu

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// The files in the work directory from which CRIU takes what it can't read itself. configs/criu/waits.patch and
// socket-state.patch describe them.
const (
	deadlinesFile = "restart-blocks"
	socketsFile   = "socket-states"
)

// writeKernelState writes those files for the processes that CRIU has seized.
func (d *Dump) writeKernelState() error {
	kernel := d.options.Kernel
	if kernel == nil {
		return nil
	}
	var deadlines, sockets []byte
	err := eachProcess(d.options.Freezer.Path(), func(pid int) error {
		threads, threadsErr := kernel.Deadlines(pid)
		for _, t := range threads {
			deadlines = fmt.Appendln(deadlines, t.Thread, t.Call, t.At)
		}
		found, err := kernel.Sockets(pid)
		for _, s := range found {
			sockets = fmt.Appendln(sockets, s.Inode, int(s.Error), s.MulticastIndex)
		}
		return errors.Join(threadsErr, err)
	})
	for name, lines := range map[string][]byte{deadlinesFile: deadlines, socketsFile: sockets} {
		if err == nil && len(lines) > 0 {
			err = os.WriteFile(filepath.Join(d.options.Work, name), lines, 0o600)
		}
	}
	if err != nil {
		return fmt.Errorf("passing deadlines and socket errors to CRIU: %w", err)
	}
	return nil
}
