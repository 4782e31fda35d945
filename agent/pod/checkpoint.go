package pod

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// Checkpoint is what a dump of a pod needs to know.
type Checkpoint struct {
	NetNS      string                // its network namespace, which is not dumped
	IPC        string                // its IPC namespace
	Containers []ContainerCheckpoint // those that have a process, in the order of its Spec
	Memory     map[string]string     // what it has in memory beside its processes: a name that is the same at every site -> the directory
	Record     Record                // what else the next site has to know
	Cgroups    bool                  // its containers see their control groups, which the next host has to show them
	Apart      []string              // a command that starts the one behind it where it outlives the agent
}

// ContainerCheckpoint is what a dump of one container needs to know.
type ContainerCheckpoint struct {
	Name        string
	Pid         int               // its first process
	Root        string            // its root file system
	Freezer     Freezer           // its cgroup
	External    map[string]string // mount points that are not dumped -> the names by which a restore finds their sources
	Descriptors []string          // what its first three file descriptors were opened on, in runc's notation
}

// Record is the history of a pod's containers. It moves with the pod.
type Record struct {
	Containers []ContainerRecord `json:"containers"`
	// IPC is the container whose images bring the System V objects that all share.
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
}

// Checkpoint says what a dump of the pod needs to know.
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
		return Checkpoint{}, fmt.Errorf("pod %s doesn't run", s.Name)
	}
	c := Checkpoint{NetNS: s.NetNS, IPC: r.IPC(uid), Memory: r.memory(s), Apart: r.cgroups.apart()}
	for _, one := range status.Containers {
		c.Record.Containers = append(c.Record.Containers, ContainerRecord{
			Name: one.Name, Live: one.Pid != 0, Starts: one.Starts, Ended: one.Phase == Exited, ExitCode: one.ExitCode, Exited: one.Exited,
		})
		if one.Phase == Running && one.Pid == 0 {
			return Checkpoint{}, fmt.Errorf("container %s of pod %s is just ending", one.Name, s.Name)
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
		c.Cgroups = c.Cgroups || external[cgroupPoint] != ""
		c.Containers = append(c.Containers, ContainerCheckpoint{
			Name: one.Name, Pid: one.Pid, Root: container.Root, Freezer: r.Freezer(uid, one.Name),
			External: external, Descriptors: state.Descriptors,
		})
	}
	return c, nil
}

// ConfigFile is where the configuration of a container is, as its OCI runtime has it.
func (r *Runtime) ConfigFile(uid, container string) string {
	return r.container(uid, container).config()
}

// external are the mount points of a container whose content is not its own.
func (r *Runtime) external(s Spec, c Container, pid int) (map[string]string, error) {
	binds, err := r.binds(s, c)
	if err != nil {
		return nil, err
	}
	cgroup, err := shownCgroup(pid, binds)
	if err != nil {
		return nil, err
	}
	all := map[string]string{}
	for _, m := range cgroup {
		all[m.point] = m.name
	}
	for _, b := range binds {
		all[b.Destination] = b.Destination // as runc has it: libcontainer, addCriuDumpMount
	}
	for _, path := range maskedFiles() {
		if _, err := os.Stat(filepath.Join("/proc", fmt.Sprint(pid), "root", path)); err == nil {
			all[path] = "/dev/null" // as runc has it: libcontainer, addMaskPaths
		}
	}
	return all, nil
}

// Memory are the directories of what a pod has in memory beside its processes, as in Checkpoint; none if it isn't prepared here.
func (r *Runtime) Memory(uid string) (map[string]string, error) {
	s, err := r.spec(uid)
	if errors.Is(err, ErrNotFound) {
		return nil, nil
	}
	return r.memory(s), err
}

// memory are the directories of what the pod has in memory, by names that are the same at every site.
func (r *Runtime) memory(s Spec) map[string]string {
	p := r.pod(s.UID)
	all := map[string]string{shmMount: p.shm()}
	for _, v := range s.Manifest.Volumes() {
		if v.Kind == MemoryVolume {
			all["/volume/"+v.Name] = p.memory(v.Name)
		}
	}
	return all
}
