package pod

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
)

// LastRestart describes a container's latest restart, and the exit that caused it. It is zero before the first restart.
// It is an alias, so that a [ContainerRecord] converts to the pod driver's type.
type LastRestart = struct {
	At       time.Time     `json:"at"`
	BackOff  time.Duration `json:"back_off_ns,omitempty"` // how long the container had to wait for it
	ExitCode int           `json:"exit_code"`
	Exited   time.Time     `json:"exited,omitzero"`
}

// restartFile is the stored form of a LastRestart. An older release restarts containers without updating the file, so it
// counts only while Starts is current.
type restartFile struct {
	Version int `json:"version"`
	Starts  int `json:"starts"`
	LastRestart
}

const restartFileVersion = 1

// StartAfter is Start for a container that has waited for a back-off. It records the back-off in [LastRestart].
func (r *Runtime) StartAfter(ctx context.Context, uid, container string, backOff time.Duration) error {
	if err := r.start(ctx, uid, container, backOff); err != nil {
		return fmt.Errorf("starting container %s: %w", container, r.redact(uid, container, err))
	}
	return nil
}

// syncStart makes the count of a container's starts durable, so that a power cut can't hide that its program has run.
func (r *Runtime) syncStart(uid, container string) error {
	p := r.container(uid, container)
	return syncPaths(p.starts(), p.bundle, r.pod(uid).bundles, r.bundles())
}

// syncPaths syncs files and directories.
func syncPaths(paths ...string) error {
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (p containerPaths) writeRestart(starts int, last LastRestart) error {
	if last.At.IsZero() {
		return os.RemoveAll(p.restart())
	}
	data, err := json.Marshal(restartFile{restartFileVersion, starts, last})
	if err != nil {
		return err
	}
	return durable.Replace(p.restart(), data, 0o600)
}

// readRestart returns the restart that led to that start. It is zero if the file is missing, unreadable, outdated or damaged.
// That only resets the back-off and hides the last exit. An error would fail Status, and the pod could not restart, stop or move.
func (p containerPaths) readRestart(starts int) LastRestart {
	if starts < 2 {
		return LastRestart{}
	}
	var stored restartFile
	data, err := bounded.ReadRecord(p.restart())
	if err != nil || json.Unmarshal(data, &stored) != nil || stored.Version != restartFileVersion || stored.Starts != starts {
		return LastRestart{}
	}
	return stored.LastRestart
}
