package shim

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/runc"
)

// Sandbox is the name under which a pod's sandbox is recorded. No container can have it.
const Sandbox = "_sandbox"

// Container is what the wrapper records when containerd creates a container or a sandbox.
type Container struct {
	ID      string    `json:"id"`
	Pod     string    `json:"pod"` // the UID of the Pod object
	Name    string    `json:"name"`
	Sandbox string    `json:"sandbox"` // the ID of its sandbox
	Created time.Time `json:"created"`

	Bundle   string   `json:"bundle"`
	Wrapper  string   `json:"wrapper"`  // the path of the wrapper
	RuncRoot string   `json:"runcRoot"` // runc's state directory
	Options  []string `json:"options,omitempty"`
	Cgroup   string   `json:"cgroup"` // from the root of each hierarchy

	Root   string            `json:"root"` // the mount point of its overlay
	Upper  string            `json:"upper,omitempty"`
	Lowers []string          `json:"lowers,omitempty"` // topmost first
	Binds  map[string]string `json:"binds,omitempty"`  // the sources of its bind mounts, by destination
	Masked []string          `json:"masked,omitempty"`

	NetNS  string `json:"netns,omitempty"`  // only for a sandbox
	LogDir string `json:"logDir,omitempty"` // only for a sandbox

	// Placeholder means that it was created for a pod that was arriving. Unless it is the sandbox, containerd then takes the
	// process Monitor for its init process, also after the restore.
	Placeholder bool `json:"placeholder,omitempty"`
	Monitor     int  `json:"monitor,omitempty"`
	// Unmovable is the reason why it can't move, if there is one.
	Unmovable string `json:"unmovable,omitempty"`
}

// The files of a container in [Container.RunFile].
const (
	OrdersFile  = "orders"      // FIFO from which the monitor reads each [Order]
	StartedFile = "started"     // exists once the monitor has left the container's cgroup
	AttemptFile = "runc.pid"    // the process ID of the latest runc restore, or why it didn't start
	RuncLogFile = "runc.log"    // of that process
	LimitsFile  = "limits.json" // the resources to apply after the restore
	UpdateFile  = "update.json" // the resources that the kubelet has asked for since
)

// RunFile returns the path of a file that containerd deletes with the container. Nothing may be mounted there, because containerd
// would delete files through the mount. The directory itself, RunFile(""), is the bundle of the container's restore.
func (c Container) RunFile(name string) string { return filepath.Join(c.Bundle, "drover", name) }

// State returns runc's state of the container, and whether its init process exists.
func (c Container) State() (runc.State, bool) {
	s, err := runc.ReadState(c.RuncRoot, c.ID)
	return s, err == nil && s.Alive()
}

// KubeletDir returns the kubelet's directory for the pod, or "" for a sandbox. The kubelet mounts files from it in each container.
func (c Container) KubeletDir() string {
	own := "/pods/" + c.Pod
	for _, destination := range slices.Sorted(maps.Keys(c.Binds)) {
		if root, rest, ok := strings.Cut(c.Binds[destination], own+"/"); ok && (rest == "etc-hosts" || strings.HasPrefix(rest, "containers/")) {
			return root + own
		}
	}
	return ""
}

// RestoreCommand is the wrapper's command that starts the restore of a placeholder. It takes the container's ID, and then the options
// that conmon takes for a restore.
const RestoreCommand = "drover-restore"

// Order is a command to a placeholder's monitor.
type Order struct {
	// Restore is the options of a runc restore to start, with Env added to the environment.
	Restore    []string `json:"restore,omitempty"`
	Env        []string `json:"env,omitempty"`
	SmallPages bool     `json:"smallPages,omitempty"` // transparent huge pages are off for it
	// Exit is the code with which to exit, unless the container is restored.
	Exit *int `json:"exit,omitempty"`
}

// ErrNoMonitor means that a placeholder's monitor has exited.
var ErrNoMonitor = errors.New("the container's placeholder has exited")

// Send gives an order to the container's monitor, and does not wait for its effect. The zero Order has none.
func (c Container) Send(o Order) error {
	line, err := json.Marshal(o)
	if err != nil {
		return err
	}
	fifo, err := os.OpenFile(c.RunFile(OrdersFile), os.O_WRONLY|unix.O_NONBLOCK, 0)
	if Missing(err) || errors.Is(err, unix.ENXIO) {
		return ErrNoMonitor
	}
	if err != nil {
		return err
	}
	defer fifo.Close()
	if _, err = fifo.Write(append(line, '\n')); errors.Is(err, unix.EPIPE) {
		return ErrNoMonitor
	}
	return err
}

// SaveContainer records a container. That is durable only if the pod has a copy: after a reboot, the record tells how long to keep the
// files that the pod has brought.
func (s Store) SaveContainer(c Container) error {
	if err := CheckNames(c.ID, c.Pod, strings.TrimPrefix(c.Name, "_")); err != nil {
		return err
	}
	file, write := filepath.Join("pods", c.Pod, c.Name+".json"), ReplaceJSON[Container]
	if _, err := os.Lstat(s.Path("pods", c.Pod, "copy")); err == nil {
		write = writeJSON[Container]
	}
	if err := errors.Join(write(s.Path(file), c), os.MkdirAll(s.Path("ids"), 0o700)); err != nil {
		return err
	}
	if err := os.Symlink(filepath.Join("..", file), s.Path("ids", c.ID)); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// Container returns the latest container of a name in a pod.
func (s Store) Container(pod, name string) (Container, error) {
	return ReadJSON[Container](s.Path("pods", pod, name+".json"))
}

// ContainerByID returns a container, unless it is unknown or a later one has taken its name.
func (s Store) ContainerByID(id string) (Container, bool) {
	if CheckNames(id) != nil {
		return Container{}, false
	}
	c, err := ReadJSON[Container](s.Path("ids", id))
	return c, err == nil && c.ID == id
}

// Containers returns the latest containers of a pod by name, with its sandbox. It leaves out records that a power loss has emptied.
func (s Store) Containers(pod string) (map[string]Container, error) {
	files, err := s.List("pods", pod)
	all := map[string]Container{}
	for _, file := range files {
		name, ok := strings.CutSuffix(file, ".json")
		if !ok {
			continue
		}
		c, err := s.Container(pod, name)
		switch {
		case err == nil:
			all[name] = c
		case !Missing(err) && !errors.Is(err, io.EOF):
			return nil, err
		}
	}
	return all, err
}

// CgroupView returns what a container sees of its cgroup.
func (s Store) CgroupView(c Container) (runc.CgroupView, error) {
	view := runc.CgroupView{Path: c.Cgroup, Empty: s.Path("cgroups")}
	for _, controller := range runc.CgroupControllers() {
		dir := filepath.Join(view.Empty, controller)
		if err := errors.Join(os.MkdirAll(string(s), 0o700), os.MkdirAll(dir, 0o755)); err != nil {
			return view, err
		}
	}
	return view, nil
}
