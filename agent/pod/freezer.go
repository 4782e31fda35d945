package pod

import (
	"context"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
)

// Freezer is the cgroup of a container or a pod, in the hierarchy that can freeze its processes.
type Freezer struct{ cgroup cgroup.Freezer }

func newFreezer(path string) Freezer { return Freezer{cgroup.At(path).Freezer()} }

// Path returns the cgroup's directory.
func (f Freezer) Path() string { return f.cgroup.Path() }

// Freeze stops every process and waits until none runs, which usually takes less than a millisecond. It is idempotent.
// After an error the freeze request is still in place: call Thaw, or Freeze again.
func (f Freezer) Freeze(ctx context.Context) error { return f.cgroup.Freeze(ctx) }

// Thaw resumes the processes. It is idempotent.
func (f Freezer) Thaw() error { return f.cgroup.Thaw() }

// Frozen reports whether the freezer has stopped every process.
func (f Freezer) Frozen() (bool, error) { return f.cgroup.Frozen() }
