package pod

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/drover-mesh/drover/internal/runc"
)

// Checkpoint holds what is needed to dump a pod.
type Checkpoint struct {
	NetNS      string                // its network namespace, which is not dumped
	IPC        string                // its IPC namespace
	Containers []ContainerCheckpoint // the containers that have a process, in Spec order
	Memory     map[string]string     // in-memory file systems: a name that is the same on every node -> the directory
	Record     Record                // container history for the next node
	Cgroups    bool                  // the containers see their cgroups, so the next node must mount them too
	Apart      []string              // command prefix for a process that must outlive the agent
	SubPaths   []runc.SubPath        // of those containers
}

// ContainerCheckpoint holds what is needed to dump one container.
type ContainerCheckpoint struct {
	Name        string
	Pid         int               // its init process
	Root        string            // its root file system
	Freezer     Freezer           // its cgroup
	External    map[string]string // mount points that are not dumped -> the names under which a restore finds their sources
	Masks       []string          // mount points that are not dumped either, because Finish makes them again
	Descriptors []string          // what file descriptors 0, 1 and 2 refer to, in runc's notation
}

// Record is the history of a pod's containers. It moves with the pod.
type Record struct {
	Containers []ContainerRecord `json:"containers"`
	// IPC names the container whose images hold the pod's System V objects.
	IPC string `json:"ipc"`
}

// ContainerRecord is the history of one container.
type ContainerRecord struct {
	Name     string    `json:"name"`
	Live     bool      `json:"live,omitempty"` // it has a process
	Starts   int       `json:"starts"`
	Ended    bool      `json:"ended,omitempty"`
	ExitCode int       `json:"exit_code,omitempty"` // when Ended
	Exited   time.Time `json:"exited,omitzero"`     // when Ended

	Startup   string `json:"startup,omitempty"`    // the state of its startup probe; older releases drop it
	OOMKilled bool   `json:"oom_killed,omitempty"` // its last exit was for lack of memory

	LastRestart  LastRestart `json:"last_restart,omitzero"`   // older releases drop it
	ExitReported bool        `json:"exit_reported,omitempty"` // when Ended; older releases drop it
}

// Record returns the container's history.
func (c ContainerStatus) Record() ContainerRecord {
	return ContainerRecord{
		Name: c.Name, Live: c.Pid != 0, Starts: c.Starts, Ended: c.Phase == Exited, ExitCode: c.ExitCode, Exited: c.Exited,
		Startup: c.Startup, OOMKilled: c.OOMKilled, LastRestart: c.LastRestart, ExitReported: c.ExitReported,
	}
}

// Checkpoint returns what is needed to dump the pod.
func (r *Runtime) Checkpoint(uid string) (Checkpoint, error) {
	s, err := r.spec(uid)
	if err != nil {
		return Checkpoint{}, err
	}
	status, err := r.Status(uid)
	if err != nil {
		return Checkpoint{}, err
	}
	if len(status.Live()) == 0 {
		return Checkpoint{}, fmt.Errorf("pod %s is not running", s.Name)
	}
	c := Checkpoint{NetNS: s.NetNS, IPC: r.IPC(uid), Memory: r.memory(s), Apart: r.cgroups.detachPrefix()}
	for _, one := range status.Containers {
		c.Record.Containers = append(c.Record.Containers, one.Record())
		if one.Phase == Running && one.Pid == 0 {
			return Checkpoint{}, fmt.Errorf("container %s of pod %s is exiting", one.Name, s.Name)
		}
		if one.Pid == 0 {
			continue
		}
		state, err := r.state(r.container(uid, one.Name))
		if err != nil {
			return Checkpoint{}, err
		}
		if c.Record.IPC == "" {
			c.Record.IPC = one.Name
		}
		container := s.container(one.Name)
		external, err := r.external(s, container, one.Pid)
		if err != nil {
			return Checkpoint{}, err
		}
		if err := r.eachSubPath(s, container, func(m runc.SubPath) error { c.SubPaths = append(c.SubPaths, m); return nil }); err != nil {
			return Checkpoint{}, r.redact(uid, one.Name, err)
		}
		c.Cgroups = c.Cgroups || external[runc.CgroupPoint] != ""
		c.Containers = append(c.Containers, ContainerCheckpoint{
			Name: one.Name, Pid: one.Pid, Root: container.Root, Freezer: r.Freezer(uid, one.Name),
			External: external, Masks: existingMasks(one.Pid), Descriptors: state.Descriptors,
		})
	}
	return c, nil
}

// ConfigFile returns the path of a container's OCI configuration.
func (r *Runtime) ConfigFile(uid, container string) string {
	return r.container(uid, container).config()
}

// external returns the container's mount points whose content comes from outside it.
func (r *Runtime) external(s Spec, c Container, pid int) (map[string]string, error) {
	binds, err := r.binds(s, c)
	if err != nil {
		return nil, err
	}
	all, err := runc.ExistingCgroupMounts(pid, binds)
	if err != nil {
		return nil, err
	}
	for _, b := range binds {
		all[b.Destination] = b.Destination // runc's naming: addCriuDumpMount in libcontainer
	}
	for _, path := range maskedFiles() {
		if _, err := os.Stat(filepath.Join("/proc", fmt.Sprint(pid), "root", path)); err == nil {
			all[path] = "/dev/null" // runc's naming: addMaskPaths in libcontainer
		}
	}
	return all, nil
}

// Memory returns the directories of a pod's in-memory file systems, as in Checkpoint. It returns none if the pod is not
// prepared on this node.
func (r *Runtime) Memory(uid string) (map[string]string, error) {
	s, err := r.spec(uid)
	if errors.Is(err, ErrNotFound) {
		return nil, nil
	}
	return r.memory(s), err
}

// memory returns the directories of the pod's in-memory file systems, by names that are the same on every node.
func (r *Runtime) memory(s Spec) map[string]string {
	p := r.pod(s.UID)
	all := map[string]string{shmMount: p.shm()}
	if s.Manifest.needsInputs() {
		all[inputsMount] = p.inputs()
	}
	for _, v := range s.Manifest.Volumes() {
		if v.Kind == MemoryVolume {
			all["/volume/"+v.Name] = p.memory(v.Name)
		}
	}
	return all
}
