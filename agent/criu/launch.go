package criu

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// adapt adjusts the complete images to this host.
func (r *Restore) adapt() error {
	o := r.options
	if o.Lazy && !exists(r.path(lazySocket)) {
		return fmt.Errorf("nobody listens on %s", r.path(lazySocket))
	}
	for _, fix := range []func(images string) error{fixTimers, fixTimestamps, dropMounts, reviveMounts, fixDroppable, clearShmRmidForced} {
		if err := fix(o.Images); err != nil {
			return err
		}
	}
	if err := setProfiles(o.Images, o.Confine); err != nil {
		return err
	}
	if err := addReadOnly(o.Images, o.ReadOnly); err != nil {
		return err
	}
	if !o.LeaveIPC {
		return nil
	}
	return dropIPC(o.Images)
}

// launch starts the monitor, which starts the runtime, which starts CRIU.
func (r *Restore) launch(ctx context.Context) error {
	o := r.options
	if o.Features.options == "" {
		o.Features.options = supportedOptions(ctx, "") // runc finds the same CRIU through the PATH of detached.Environ
	}
	has := o.Features.options.has
	config, err := r.config(has)
	if err != nil {
		return err
	}
	if err := os.WriteFile(o.CRIUConfig, []byte(config), 0o600); err != nil {
		return err
	}
	if !has(gateOption) {
		if err := os.WriteFile(o.Gate, []byte(gate), 0o700); err != nil {
			return err
		}
	}
	for _, fifo := range []string{gateFifo, gateBell} {
		if err := unix.Mkfifo(r.path(fifo), 0o600); err != nil {
			return fmt.Errorf("creating %s: %w", r.path(fifo), err)
		}
	}
	marker, err := json.Marshal(o)
	if err != nil {
		return err
	}
	if err := os.WriteFile(r.path(restoreMarker), marker, 0o600); err != nil {
		return err
	}
	args := append([]string{}, o.Command[1:]...)
	args = append(args, "--restore", o.Images,
		// conmon passes a work directory too; the last one wins.
		"--runtime-opt=--work-path", "--runtime-opt="+o.Work,
		"--runtime-opt=--tcp-established", "--runtime-opt=--file-locks", "--runtime-opt=--no-subreaper")
	cmd := exec.Command(o.Command[0], args...)
	cmd.Env, cmd.Dir = append(append([]string{}, o.Env...), gateVariable+"="+o.Work), o.Work // conmon may write to its directory
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", filepath.Base(o.Command[0]), err, strings.TrimSpace(string(out)))
	}
	return nil
}
