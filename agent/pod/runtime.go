package pod

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/runc"
)

const (
	shmMount = "/dev/shm"
	// shmSize is the size of /dev/shm in Docker and containerd, in bytes.
	shmSize = 64 << 20
)

// ErrNotFound means that this node has no such pod.
var ErrNotFound = errors.New("no such pod on this node")

// Config says where pods are kept.
type Config struct {
	StateDir     string       // survives a reboot: bundles, logs, exit codes
	RunDir       string       // cleared by a reboot: runc's state, PIDs, shared memory
	CgroupParent string       // parent cgroup of all pods, such as /drover, or /drover.slice for systemd
	CgroupDriver CgroupDriver // Cgroupfs when empty
	Runc, Conmon string       // executables; looked up in PATH when empty
	Log          *slog.Logger
}

// Runtime runs the pods of this node. Its methods are safe for concurrent use on different pods; calls for one pod must
// not overlap.
type Runtime struct {
	config       Config
	cgroups      cgroups
	runc, conmon string
	priorities   priorities
	preStop      PreStopFunc
	clusterDNS   func(uid string) bool
	services     func(namespace string) map[string]string
	specs        jsonCache[Spec]
	states       jsonCache[containerState]
	inputs       jsonCache[podconfig.Inputs]
}

// Spec describes a pod to run on this node.
type Spec struct {
	UID        string // identifies the pod on this node: letters, digits, - and _
	Name       string // the pod's name
	Epoch      uint64 // the pod's epoch when it was created on this node, or began moving here
	Manifest   *Manifest
	NetNS      string            // path of its network namespace
	Address    netip.Addr        // its address, for /etc/hosts and environment variables
	Address6   netip.Addr        // its additional IPv6 address, if it has one
	Hostname   string            // defaults to the manifest's
	Containers []Container       // the manifest's containers, with their local details; init containers first
	Volumes    map[string]string // disk volumes: name in the pod -> directory on this host
	KubeletEnv bool              `json:",omitempty"` // see the field of state.Pod
	InUse      []string          `json:"-"`          // the named volumes that other pods use while this one is created

	inputs     *podconfig.Inputs // set only while variables or files are made from them
	services   map[string]string // their variables; set only while a bundle is written
	clusterDNS bool              // set only while the files in /etc are written
}

// Open finds runc and conmon and creates the runtime's directories. It leaves running pods alone.
func Open(config Config) (*Runtime, error) {
	r := &Runtime{
		config: config, runc: config.Runc, conmon: config.Conmon,
		cgroups:    cgroups{driver: cmp.Or(config.CgroupDriver, Cgroupfs), parent: config.CgroupParent},
		priorities: priorities{set: map[string]bool{}},
	}
	for name, path := range map[string]*string{"runc": &r.runc, "conmon": &r.conmon} {
		if *path != "" {
			continue
		}
		found, err := exec.LookPath(name)
		if err != nil {
			return nil, fmt.Errorf("finding %s: %w; run `drover doctor`", name, err)
		}
		*path = found
	}
	if !filepath.IsAbs(config.StateDir) || !filepath.IsAbs(config.RunDir) {
		return nil, errors.New("opening the pod runtime: state directory and run directory must be absolute paths")
	}
	if err := r.cgroups.check(); err != nil {
		return nil, fmt.Errorf("opening the pod runtime: %w", err)
	}
	for _, dir := range []string{r.bundles(), r.exits(), r.runcRoot(), filepath.Join(config.RunDir, "pods")} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("opening the pod runtime: %w", err)
		}
	}
	if err := errors.Join(r.makeEmptyCgroups(), r.cgroups.makeMonitors(), cgroup.At(r.cgroups.parent).Prioritize(false)); err != nil {
		return nil, fmt.Errorf("opening the pod runtime: %w", err)
	}
	return r, nil
}

func (r *Runtime) bundles() string  { return filepath.Join(r.config.StateDir, "pods") }
func (r *Runtime) exits() string    { return filepath.Join(r.config.StateDir, "exits") }
func (r *Runtime) runcRoot() string { return filepath.Join(r.config.RunDir, "runc") }

// Create writes the bundles of the pod's containers and creates what they share. Nothing runs yet. Calling it again
// replaces the bundles.
func (r *Runtime) Create(_ context.Context, s Spec) error {
	if s.Hostname == "" {
		s.Hostname = s.Manifest.Hostname()
	}
	p := r.pod(s.UID)
	err := errors.Join(os.RemoveAll(p.limitsLifted()), os.RemoveAll(p.throttled()), s.checkStopSignals())
	if err == nil {
		err = r.create(s, true)
	}
	if err == nil {
		err = r.adoptNamedVolumes(s)
	}
	if err == nil {
		err = r.applyFSGroup(s)
	}
	if err == nil {
		err = os.Remove(p.creating())
	}
	if err != nil {
		return fmt.Errorf("creating pod %s: %w", s.Name, err)
	}
	return nil
}

// create does the work of Create; a restore calls it without limits. The pod is not Ready until the caller removes the
// creating marker.
func (r *Runtime) create(s Spec, limited bool) error {
	for _, c := range s.Containers {
		if id := containerID(s.UID, c.Name); !validID.MatchString(id) || strings.ContainsAny(s.UID, r.cgroups.reserved()) {
			return fmt.Errorf("%q can't be a container's id", id)
		}
	}
	p := r.pod(s.UID)
	for _, dir := range []string{p.bundles, p.run} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
	}
	if err := os.WriteFile(p.creating(), nil, 0o600); err != nil {
		return err
	}
	if err := makeNamespaces(p, s.Hostname); err != nil {
		return err
	}
	if err := r.makeMemory(s); err != nil {
		return err
	}
	if err := r.applySysctls(s, limited); err != nil {
		return err
	}
	if err := r.writeBundles(s, limited); err != nil {
		return err
	}
	return r.writeSpec(s) // last: the pod exists once its spec does
}

// writeSpec stores a pod's Spec durably.
func (r *Runtime) writeSpec(s Spec) error {
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return durable.WriteFile(r.pod(s.UID).spec(), data, 0o600)
}

func (r *Runtime) writeBundles(s Spec, limited bool) error {
	for _, c := range s.Containers {
		if err := r.writeBundle(s, c, limited); err != nil {
			return fmt.Errorf("container %s: %w", c.Name, err)
		}
	}
	return nil
}

func (r *Runtime) writeBundle(s Spec, c Container, limited bool) (err error) {
	at := r.container(s.UID, c.Name)
	if err := errors.Join(os.MkdirAll(at.bundle, 0o700), os.MkdirAll(at.run, 0o700)); err != nil {
		return err
	}
	if limited { // before a restore, the inputs have not arrived
		if s, err = r.asStarted(r.withServices(s), c.Name); err != nil {
			return err
		}
	}
	bundle, err := r.bundle(s, c, !limited)
	if err != nil {
		return err
	}
	if !limited {
		bundle.Linux.Resources.CPU, bundle.Linux.Resources.Memory = nil, nil
	}
	return r.writeConfig(s, c.Name, bundle)
}

// makeMemory mounts the pod's in-memory file systems: /dev/shm, its memory volumes and its inputs.
func (r *Runtime) makeMemory(s Spec) error {
	if err := r.MountMemoryDirs(s); err != nil {
		return err
	}
	return r.mountInputs(s)
}

// MemoryDirs is like Memory, but has only /dev/shm and the memory volumes. The pod need not exist.
func (r *Runtime) MemoryDirs(s Spec) map[string]string {
	dirs := r.memory(s)
	delete(dirs, inputsMount)
	return dirs
}

// MountMemoryDirs mounts those directories. Create keeps the files that they have by then.
func (r *Runtime) MountMemoryDirs(s Spec) error {
	p := r.pod(s.UID)
	if err := mountTmpfs(p.shm(), shmSize, unix.MS_NOEXEC); err != nil {
		return fmt.Errorf("creating its shared memory: %w", err)
	}
	for _, v := range s.Manifest.Volumes() {
		if v.Kind != MemoryVolume {
			continue
		}
		if err := mountTmpfs(r.volumeDir(s, v), v.Size, 0); err != nil {
			return fmt.Errorf("creating volume %s: %w", v.Name, err)
		}
	}
	return nil
}

// mountTmpfs mounts a tmpfs unless dir is already a mount point. size is in bytes; 0 sets no limit.
func mountTmpfs(dir string, size int64, flags uintptr) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if mounted, err := runc.IsMount(dir); err != nil || mounted {
		return err
	}
	options := "mode=1777"
	if size > 0 {
		options += fmt.Sprintf(",size=%d", size)
	}
	return unix.Mount("tmpfs", dir, "tmpfs", flags|unix.MS_NOSUID|unix.MS_NODEV, options)
}

// Ready reports whether the pod was fully created since the host last booted, so that its in-memory parts exist.
func (r *Runtime) Ready(uid string) bool {
	if _, err := r.spec(uid); err != nil {
		return false
	}
	if _, err := os.Stat(r.pod(uid).creating()); err == nil {
		return false
	}
	mounted, err := runc.IsMount(r.IPC(uid))
	return err == nil && mounted
}

// Reset forgets that the pod's containers have run. All of them start from scratch, including the init containers.
func (r *Runtime) Reset(ctx context.Context, uid string) error {
	s, err := r.spec(uid)
	if err != nil {
		return err
	}
	if err := r.Kill(ctx, uid); err != nil {
		return err
	}
	for _, c := range s.Containers {
		p := r.container(uid, c.Name)
		if err := errors.Join(os.RemoveAll(p.exit), os.RemoveAll(p.starts()), os.RemoveAll(p.lastOOM()), os.RemoveAll(p.restart())); err != nil {
			return err
		}
	}
	return nil
}

// spec reads the Spec that was passed to Create.
func (r *Runtime) spec(uid string) (Spec, error) {
	s, err := r.specs.read(r.pod(uid).spec())
	if errors.Is(err, os.ErrNotExist) {
		return Spec{}, fmt.Errorf("%w: %s", ErrNotFound, uid)
	}
	if unread := new(os.PathError); errors.As(err, &unread) {
		return Spec{}, fmt.Errorf("reading pod %s: %w", uid, err)
	}
	// These files aren't synced, because a restore would have to wait for that. If a power loss damaged a new one, it
	// also killed the pod's processes.
	if err != nil {
		return Spec{}, fmt.Errorf("%w: %s: its record is corrupt: %w", ErrNotFound, uid, err)
	}
	return s, nil
}

// Start starts a container from scratch and returns when its init process is running. An exited container can be
// started again; a running one is left alone.
func (r *Runtime) Start(ctx context.Context, uid, container string) error {
	return r.StartAfter(ctx, uid, container, 0)
}

func (r *Runtime) start(ctx context.Context, uid, container string, backOff time.Duration) error {
	s, err := r.spec(uid)
	if err != nil {
		return err
	}
	if s.container(container).Name == "" {
		return fmt.Errorf("%w: pod %s has no such container", ErrNotFound, s.Name)
	}
	status, err := r.containerStatus(s, container)
	if err != nil {
		return err
	}
	if status.Pid != 0 {
		return nil
	}
	if err := r.discard(ctx, uid, container); err != nil {
		return err
	}
	history := ContainerRecord{Starts: status.Starts + 1, OOMKilled: status.OOMKilled, LastRestart: status.LastRestart}
	if status.Phase == Exited {
		history.LastRestart = LastRestart{At: time.Now(), BackOff: backOff, ExitCode: status.ExitCode, Exited: status.Exited}
	}
	switch probes := s.Manifest.Probes(container); {
	case probes.PostStart != nil:
		history.Startup = StartupHook
	case probes.Startup != nil:
		history.Startup = StartupPending
	}
	if err := r.container(uid, container).writeHistory(history); err != nil {
		return err
	}
	if s.Manifest.RestartPolicy() != "Always" {
		if err := r.syncStart(uid, container); err != nil {
			return err
		}
	}
	if err := r.prepareRoot(s, s.container(container)); err != nil {
		return err
	}
	if err := r.prepareStart(s, s.container(container)); err != nil {
		return err
	}
	r.container(uid, container).markRestart()
	if err := r.monitor(ctx, s, container); err != nil {
		return err
	}
	if err := errors.Join(r.finishCreated(s, s.container(container)), r.setPodWeight(ctx, s)); err != nil {
		return errors.Join(err, r.discard(ctx, uid, container))
	}
	if err := r.run(ctx, "start", containerID(uid, container)); err != nil {
		return errors.Join(err, r.discard(ctx, uid, container))
	}
	if status, err := r.containerStatus(s, container); err == nil { // an error doesn't matter: the container has started
		awaitProgram(ctx, status.Pid)
	}
	return nil
}

// finishCreated completes a container that runc has created, before its program runs.
func (r *Runtime) finishCreated(s Spec, c Container) error {
	pid, err := readPid(r.container(s.UID, c.Name).pid())
	if err != nil {
		return err
	}
	return errors.Join(runc.Created(c.Root), maskDirectories(pid), setOOMScore(pid, s.oomScore(c.Name)))
}

// awaitProgram waits briefly for runc's init process to exec the container's program. Until then the process has host
// files open, and a move would be refused.
func awaitProgram(ctx context.Context, pid int) {
	const stillRunc = "runc:[2:INIT]\n" // libcontainer/nsenter/nsexec.c
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for ctx.Err() == nil {
		if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); string(name) != stillRunc { // also true if it has exited
			return
		}
		time.Sleep(time.Millisecond)
	}
}

// run runs a short-lived runc command.
func (r *Runtime) run(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, r.runc, slices.Concat([]string{"--root", r.runcRoot()}, r.cgroups.runtimeOptions(), args)...)
	cmd.Env = detached.Environ()
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("runc %s: %w: %s", args[0], err, lastLine(string(out)))
	}
	return nil
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}
