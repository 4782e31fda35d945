package pod

import (
	"fmt"
	"os"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
)

// The states of a container's startup probe. The state is empty if the container has no such probe, or if an older
// release has started or moved it.
const (
	StartupHook    = "hook" // its postStart hook has not finished, whether or not a probe follows
	StartupPending = "pending"
	StartupPassed  = "passed"
)

// PassStartup records that a container's startup probe has passed. start is the value of [ContainerStatus.Starts] when it
// was probed; if the container has restarted since, nothing is recorded.
func (r *Runtime) PassStartup(uid, container string, start int) error {
	return r.setStartup(uid, container, start, StartupPassed)
}

// PassPostStart is like PassStartup for the postStart hook, so that neither a move nor a new agent runs it again.
func (r *Runtime) PassPostStart(uid, container string, start int) error {
	s, err := r.spec(uid)
	if err != nil {
		return err
	}
	if s.Manifest.Probes(container).Startup == nil {
		return r.setStartup(uid, container, start, "")
	}
	return r.setStartup(uid, container, start, StartupPending)
}

func (r *Runtime) setStartup(uid, container string, start int, state string) error {
	p := r.container(uid, container)
	now, err := readNumber(p.starts())
	if err == nil && now == start {
		err = p.writeStartup(start, state)
	}
	if err != nil {
		return fmt.Errorf("recording that container %s has started: %w", container, err)
	}
	return nil
}

// writeStartup stores the state of the startup probe together with the start that it belongs to.
func (p containerPaths) writeStartup(start int, state string) error {
	if state != StartupHook && state != StartupPending && state != StartupPassed {
		return os.RemoveAll(p.startup())
	}
	return durable.Replace(p.startup(), fmt.Appendln(nil, start, state), 0o600)
}

// readStartup returns the state of the startup probe for that start, or "" if none is stored.
func (p containerPaths) readStartup(start int) string {
	stored, _ := bounded.ReadRecord(p.startup())
	for _, state := range []string{StartupHook, StartupPending, StartupPassed} {
		if string(stored) == fmt.Sprintln(start, state) {
			return state
		}
	}
	return ""
}
