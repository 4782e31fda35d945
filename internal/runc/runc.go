// Package runc has what it takes to run a container with runc so that it can move: the mounts that it starts with, and the steps
// that runc leaves out for a restored container. The agent's own pods and the kubelet's share it.
package runc

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/internal/bounded"
)

// ClockSource names the kernel's clock source, and is masked in every container. If it names the CPU's cycle counter, Redis and
// Valkey read the counter directly (src/monotonic.c). No namespace offsets it, so their clock would jump after a move.
const ClockSource = "/sys/devices/system/clocksource/clocksource0/current_clocksource"

// StateFile returns the file in which runc keeps the state of a container. root is its option --root.
func StateFile(root, id string) string { return filepath.Join(root, id, "state.json") }

// CRIURoot returns where runc bind-mounts a container's root file system during a restore.
func CRIURoot(root, id string) string { return filepath.Join(root, id, "criu-root") }

// State is a part of runc's state of a container (State in libcontainer).
type State struct {
	Pid         int      `json:"init_process_pid"`
	Start       uint64   `json:"init_process_start"`
	Descriptors []string `json:"external_descriptors"`
}

// ReadState reads a [StateFile].
func ReadState(root, id string) (s State, err error) {
	data, err := bounded.ReadRecord(StateFile(root, id))
	if err == nil {
		err = json.Unmarshal(data, &s)
	}
	return s, err
}

// Alive reports whether the container's init process still exists.
func (s State) Alive() bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.Pid))
	start, alive := ParseStartTime(string(stat))
	return alive && start == s.Start
}

// ParseStartTime reads field 22 of proc_pid_stat(5). A zombie is not alive. This runs while a pod is frozen, so it
// converts no other field.
func ParseStartTime(stat string) (ticks uint64, alive bool) {
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:]) // starts at field 3
	if len(fields) < 20 || fields[0] == "Z" || fields[0] == "X" {
		return 0, false
	}
	ticks, err := strconv.ParseUint(fields[19], 10, 64)
	return ticks, err == nil
}

// Version returns runc's version, such as "1.3.0".
func Version(ctx context.Context, program string) (string, error) {
	out, err := exec.CommandContext(ctx, program, "--version").Output()
	if err != nil {
		return "", fmt.Errorf("reading runc's version: %w", err)
	}
	version := regexp.MustCompile(`\d+\.\d+(\.\d+)?`).Find(out)
	if version == nil {
		return "", fmt.Errorf("reading runc's version: unexpected output %q", out)
	}
	return string(version), nil
}
