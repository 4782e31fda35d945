package runc

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/drover-mesh/drover/internal/bounded"
)

// startField is the field of runc's state that holds the start time of a container's init process (BaseState in
// libcontainer).
const startField = "init_process_start"

// InClocks returns the start of a runc command line that starts a process in the time namespace of a container, whose init
// process is pid. It returns nil if that is the caller's namespace, and [os.ErrProcessDone] if the process has exited.
//
// A container that has moved has its own time namespace. runc before 1.2 does not support those, so runc itself is started inside
// it. There the init process has a different start time, and runc would take it for another process. So runc gets a copy of the
// container's state with that start time. root is runc's state directory, and the caller must pass copied as --root instead.
func InClocks(root, id string, pid int, copied string) (prefix []string, err error) {
	shared, err := sharesClocks(pid)
	if err != nil || shared {
		return nil, err
	}
	prefix = []string{"nsenter", fmt.Sprintf("--time=/proc/%d/ns/time", pid), "--no-fork", "--"}
	start, err := startTimeInside(prefix, pid)
	if err == nil {
		err = CopyState(StateFile(root, id), StateFile(copied, id), start)
	}
	if err != nil {
		return nil, fmt.Errorf("entering the container's time namespace: %w", err)
	}
	return prefix, nil
}

// sharesClocks reports whether a process is in the caller's time namespace. Kernels before 5.6 have only one.
func sharesClocks(pid int) (bool, error) {
	own, err := os.Readlink("/proc/self/ns/time")
	if errors.Is(err, os.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	theirs, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/time", pid))
	return own == theirs, err
}

// startTimeInside returns the start time of a process as seen by a command run under the prefix enter.
func startTimeInside(enter []string, pid int) (uint64, error) {
	args := append(enter[1:len(enter):len(enter)], "cat", fmt.Sprintf("/proc/%d/stat", pid))
	stat, err := exec.Command(enter[0], args...).Output()
	if err != nil {
		return 0, fmt.Errorf("%s: %w", enter[0], err)
	}
	start, ok := ParseStartTime(string(stat))
	if !ok {
		return 0, os.ErrProcessDone
	}
	return start, nil
}

// CopyState copies runc's state of a container and replaces the start time of its init process.
func CopyState(from, to string, start uint64) error {
	text, err := bounded.ReadRecord(from)
	if err != nil {
		return err
	}
	var state map[string]json.RawMessage // keeps numbers exact
	if err := json.Unmarshal(text, &state); err != nil {
		return fmt.Errorf("%s: %w", from, err)
	}
	state[startField] = fmt.Appendf(nil, "%d", start)
	if text, err = json.Marshal(state); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	return os.WriteFile(to, text, 0o600)
}
