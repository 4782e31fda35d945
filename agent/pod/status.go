package pod

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/internal/bounded"
)

// Phase is the current state of a container or a pod.
type Phase string

// The phases of a container. A pod is Running if any container is; otherwise it is Frozen if any is, then Exited if any
// is, and else Created.
const (
	Created Phase = "Created" // it has a bundle, but has not been started since the host booted
	Running Phase = "Running"
	Frozen  Phase = "Frozen"
	Exited  Phase = "Exited"
)

// Status is the current state of a pod.
type Status struct {
	UID, Name  string
	Phase      Phase
	Containers []ContainerStatus // in Spec order
}

// Live returns the containers that have a process.
func (s Status) Live() []ContainerStatus {
	var live []ContainerStatus
	for _, c := range s.Containers {
		if c.Pid != 0 {
			live = append(live, c)
		}
	}
	return live
}

// ContainerStatus is the current state of a container.
type ContainerStatus struct {
	Name     string
	Init     bool
	Sidecar  bool // an init container that keeps running
	Phase    Phase
	Pid      int       // host PID of its init process; 0 unless it is running or frozen, and 0 while it is exiting
	ExitCode int       // when Exited; 128 + n after signal n; -1 if the exit was not observed
	Exited   time.Time // when Exited
	Starts   int       // how many times it was started, on all nodes

	Startup   string // StartupHook, StartupPending, StartupPassed or ""
	OOMKilled bool   // its last exit was for lack of memory; it may have restarted since

	LastRestart  LastRestart
	ExitReported bool // when Exited; see [Runtime.MarkExitReported]
}

// containerState is the part of runc's state.json that this package reads. It is the same from runc 1.0 to 1.3
// (libcontainer/container.go and container_linux.go).
type containerState struct {
	Pid         int      `json:"init_process_pid"`
	Start       uint64   `json:"init_process_start"`
	Descriptors []string `json:"external_descriptors"`
}

func (r *Runtime) state(p containerPaths) (containerState, error) {
	state, err := r.states.read(p.runcState())
	if err != nil {
		return state, fmt.Errorf("reading runc's state: %w", err)
	}
	return state, nil
}

// Status returns the state of a pod, or ErrNotFound if it is not on this node. It starts no process.
func (r *Runtime) Status(uid string) (Status, error) {
	s, err := r.spec(uid)
	if err != nil {
		return Status{}, err
	}
	status := Status{UID: uid, Name: s.Name}
	for _, c := range s.Containers {
		one, err := r.containerStatus(s, c.Name)
		if err != nil {
			return Status{}, fmt.Errorf("pod %s: container %s: %w", s.Name, c.Name, err)
		}
		status.Containers = append(status.Containers, one)
	}
	status.Phase = phase(status.Containers)
	return status, nil
}

// phase derives the pod's phase from those of its containers.
func phase(containers []ContainerStatus) Phase {
	count := map[Phase]int{}
	for _, c := range containers {
		count[c.Phase]++
	}
	switch {
	case count[Running] > 0:
		return Running
	case count[Frozen] > 0:
		return Frozen
	case count[Exited] > 0:
		return Exited
	}
	return Created
}

func (r *Runtime) containerStatus(s Spec, name string) (ContainerStatus, error) {
	status := ContainerStatus{Name: name, Phase: Created}
	for _, c := range s.Containers {
		if c.Name == name {
			status.Init, status.Sidecar = c.Init, c.Init && s.Manifest.Sidecar(name)
		}
	}
	p := r.container(s.UID, name)
	if data, err := bounded.ReadRecord(p.starts()); err == nil {
		_, _ = fmt.Sscan(string(data), &status.Starts) // a corrupt file counts as 0
	}
	status.Startup, status.OOMKilled = p.readStartup(status.Starts), exists(p.lastOOM())
	status.LastRestart = p.readRestart(status.Starts)
	state, err := r.state(p)
	if err == nil {
		start, ok, err := detached.StartTime(state.Pid)
		if err != nil {
			return status, err
		}
		if ok && start == state.Start {
			status.Phase, status.Pid = Running, state.Pid
			if frozen, err := r.Freezer(s.UID, name).Frozen(); err == nil && frozen {
				status.Phase = Frozen
			}
			return status, nil
		}
	} else if !errors.Is(err, os.ErrNotExist) {
		return status, err
	}
	if code, err := bounded.ReadRecord(p.exit); err == nil {
		status.Phase = Exited
		if _, err := fmt.Sscan(strings.TrimSpace(string(code)), &status.ExitCode); err != nil {
			status.ExitCode = -1
		}
		if info, err := os.Stat(p.exit); err == nil {
			status.Exited = info.ModTime()
		}
		status.OOMKilled = status.ExitCode != 0 && r.oomKilled(s.UID, name)
	} else if monitor, _ := readPid(p.conmonPid()); state.Pid > 0 && isMonitor(monitor, containerID(s.UID, name)) {
		status.Phase = Running // the monitor is about to write the exit code
	} else if state.Pid > 0 {
		status.Phase, status.ExitCode = Exited, -1
	}
	status.ExitReported = status.Phase == Exited && exists(p.reported())
	return status, nil
}

// MarkExitReported records that a container's exit was reported. The mark moves with the pod, and the next start clears it.
func (r *Runtime) MarkExitReported(uid, container string) error {
	p := r.container(uid, container)
	err := syncPaths(p.exit, r.exits()) // or a power cut would turn a success into a failure
	if err == nil || errors.Is(err, os.ErrNotExist) {
		err = setMarker(p.reported(), true)
	}
	if err != nil {
		return fmt.Errorf("recording the exit of container %s: %w", container, err)
	}
	return nil
}

// List returns the status of every pod that was created on this node and not removed, sorted by UID. A restarted agent
// finds its pods this way.
func (r *Runtime) List() ([]Status, error) {
	uids, err := r.UIDs()
	if err != nil {
		return nil, err
	}
	var all []Status
	for _, uid := range uids {
		status, err := r.Status(uid)
		if errors.Is(err, ErrNotFound) { // the agent was killed while creating or removing it
			continue
		}
		if err != nil {
			return nil, err
		}
		all = append(all, status)
	}
	return all, nil
}

// UIDs returns the sorted UIDs of all pods that have files on this node, including half-created and half-removed ones.
func (r *Runtime) UIDs() ([]string, error) {
	entries, err := os.ReadDir(r.bundles())
	if err != nil {
		return nil, fmt.Errorf("listing pods: %w", err)
	}
	var uids []string
	for _, e := range entries {
		uids = append(uids, e.Name())
	}
	return uids, nil
}

// Spec returns the Spec that the pod was created from.
func (r *Runtime) Spec(uid string) (Spec, error) { return r.spec(uid) }
