package cgroup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/internal/sys/waits"
)

// A Freezer freezes, thaws and kills the processes of a cgroup.
type Freezer struct {
	dir string
	v2  bool
}

// Freezer returns the cgroup's freezer.
func (g Group) Freezer() Freezer { return Freezer{dir: g.Dir("freezer"), v2: g.v2} }

// FreezerIn returns the freezer with the given [Freezer.Path].
func FreezerIn(dir string) Freezer { return Freezer{dir: dir, v2: Unified(dir)} }

// Path returns the cgroup's directory in the hierarchy that has the freezer.
func (f Freezer) Path() string { return f.dir }

// Freeze stops every process and waits until none runs, which usually takes less than a millisecond. It is idempotent.
// After an error the freeze request is still in place: call Thaw, or Freeze again.
func (f Freezer) Freeze(ctx context.Context) error {
	// cgroup v1 can get stuck in FREEZING in two ways. If a task was forking, repeating the request helps. If a thread
	// was in execve, it waits uninterruptibly for its frozen siblings to die (de_thread in the kernel's fs/exec.c), and
	// only a thaw helps.
	const attempts, thawEvery = 50, 4
	for attempt := range attempts {
		if attempt%thawEvery == thawEvery-1 && !f.v2 {
			if err := f.Thaw(); err != nil {
				return err
			}
			pause(time.Millisecond)
		}
		if err := f.BeginFreeze(); err != nil {
			return err
		}
		for deadline := time.Now().Add(time.Duration(1+attempt) * time.Millisecond); ; {
			frozen, err := f.Frozen()
			if err != nil || frozen {
				return err
			}
			if err := ctx.Err(); err != nil {
				return fmt.Errorf("freezing the pod: %w", err)
			}
			if time.Now().After(deadline) {
				break
			}
			pause(50 * time.Microsecond)
		}
	}
	return fmt.Errorf("freezing the pod: the processes in %s did not stop in time", f.dir)
}

// BeginFreeze requests a freeze and does not wait for it.
func (f Freezer) BeginFreeze() error {
	if err := f.request("FROZEN", "1"); err != nil {
		return fmt.Errorf("freezing the pod: %w", err)
	}
	return nil
}

// Thaw resumes the processes, which repeat the system calls that the freezer has interrupted. It is idempotent.
func (f Freezer) Thaw() error { return waits.Thaw(f.frozenThreads(), f.thaw) }

// frozenThreads lists the cgroup's threads if a freeze was requested. If it can't, thaw will report why.
func (f Freezer) frozenThreads() []int {
	requested, list := "freezer.self_freezing", "tasks"
	if f.v2 {
		requested, list = "cgroup.freeze", "cgroup.threads"
	}
	if state, _ := os.ReadFile(filepath.Join(f.dir, requested)); string(state) != "1\n" {
		return nil
	}
	threads, _ := readIDs(f.dir, list)
	return threads
}

func (f Freezer) thaw() error {
	if err := f.request("THAWED", "0"); err != nil {
		return fmt.Errorf("thawing the pod: %w", err)
	}
	return nil
}

func (f Freezer) request(v1, v2 string) error {
	if f.v2 {
		return os.WriteFile(filepath.Join(f.dir, "cgroup.freeze"), []byte(v2), 0)
	}
	return os.WriteFile(filepath.Join(f.dir, "freezer.state"), []byte(v1), 0)
}

// Frozen reports whether the freezer has stopped every process.
func (f Freezer) Frozen() (bool, error) {
	name := "freezer.state"
	if f.v2 {
		name = "cgroup.events"
	}
	state, err := os.ReadFile(filepath.Join(f.dir, name))
	if err != nil {
		return false, fmt.Errorf("reading the pod's freezer: %w", err)
	}
	if f.v2 {
		return strings.Contains(string(state), "frozen 1"), nil
	}
	return strings.TrimSpace(string(state)) == "FROZEN", nil
}

// Kill sends SIGKILL to every process and returns how many there were. On cgroup v1 a frozen process dies only when it
// is thawed, but it runs none of its own code before that.
func (f Freezer) Kill() (int, error) {
	if f.v2 {
		pids, err := Remaining(f.dir)
		if err != nil || len(pids) == 0 {
			return 0, err
		}
		if os.WriteFile(filepath.Join(f.dir, "cgroup.kill"), []byte("1"), 0) == nil { // since Linux 5.14
			return len(pids), nil
		}
	}
	return KillProcesses(f.dir)
}

// KillAndWait kills processes until the cgroup is empty. It sends the signal before it thaws the cgroup, so a frozen
// process never runs again.
func (f Freezer) KillAndWait(ctx context.Context) error {
	const rounds = 2000
	for range rounds {
		left, err := f.Kill()
		if err != nil || left == 0 {
			return err
		}
		if err := f.thaw(); err != nil && !Gone(err) {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		pause(time.Millisecond)
	}
	return fmt.Errorf("the processes in %s did not exit after SIGKILL", f.dir)
}
