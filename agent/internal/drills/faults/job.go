package faults

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/drills/netfault"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/state"
)

// The kinds of fault, besides those of package netfault.
const (
	kill           = "kill"
	pause          = "pause"
	diskFull       = "disk-full"
	cpuPressure    = "cpu-pressure"
	memoryPressure = "memory-pressure"
)

// What kill and pause can strike.
const (
	theAgent     = "agent"
	theCRIU      = "criu"
	theContainer = "container"
)

const (
	maxDuration          = 10 * time.Minute
	maxCores             = 64
	minMemory, maxMemory = 1 << 20, 64 << 30
)

var validID = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

// job is all that a worker needs to know.
type job struct {
	Drill     string          `json:"drill"`
	Fault     *droverv1.Fault `json:"fault"`
	HaltPort  uint16          `json:"halt_port"`
	HaltToken []byte          `json:"halt_token"`

	// What the fault strikes, depending on its kind.
	Traffic    netfault.Traffic `json:"traffic,omitzero"`
	Store      string           `json:"store,omitempty"`
	QuotaFIFO  string           `json:"quota_fifo,omitempty"`
	Agent      proc             `json:"agent,omitzero"`
	WorkDirs   []string         `json:"work_dirs,omitempty"`   // prefixes of the directories in which CRIU works on the pod
	Containers []string         `json:"containers,omitempty"`  // their cgroups
	LoadCgroup string           `json:"load_cgroup,omitempty"` // a sibling of those
}

func (j *job) id() string { return j.Drill + idSeparator + j.Fault.GetId() }

func isNetwork(kind string) bool {
	return slices.Contains([]string{netfault.Partition, netfault.Loss, netfault.Delay, netfault.Rate}, kind)
}

// validate leaves the parameters of network faults to netfault.
func validate(drill *droverv1.Drill, f *droverv1.Fault) error {
	kind, duration := f.GetKind(), f.GetDuration().AsDuration()
	switch {
	case !validID.MatchString(drill.GetId()) || !validID.MatchString(f.GetId()):
		return errors.New("the ids of a drill and a fault must be 1 to 64 letters, digits, dots, dashes or underscores")
	case !isNetwork(kind) && !slices.Contains([]string{kill, pause, diskFull, cpuPressure, memoryPressure}, kind):
		return fmt.Errorf("a node cannot inject a fault of kind %.40q", kind)
	case kind == kill && duration != 0:
		return errors.New("a kill has no duration; use pause")
	case kind != kill && (duration < time.Millisecond || duration > maxDuration):
		return fmt.Errorf("the duration %s is not between 1ms and %s", duration, maxDuration)
	case (kind == kill || kind == pause) && !slices.Contains([]string{theAgent, theCRIU, theContainer}, f.GetProcess()):
		return fmt.Errorf("the process must be agent, criu or container, not %.40q", f.GetProcess())
	case kind == cpuPressure && (f.GetCores() == 0 || f.GetCores() > maxCores):
		return fmt.Errorf("the load must have 1 to %d cores, not %d", maxCores, f.GetCores())
	case kind == memoryPressure && (f.GetMemoryBytes() < minMemory || f.GetMemoryBytes() > maxMemory):
		return fmt.Errorf("the load must take between %s and %s of memory", units.Size(minMemory), units.Size(maxMemory))
	}
	return nil
}

// locate adds to a job what only the agent knows.
func (in *Injector) locate(j *job, podName string) (err error) {
	view, kind := in.State.View(), j.Fault.GetKind()
	pressure := kind == cpuPressure || kind == memoryPressure
	j.HaltPort = in.Config.Address.Port()
	switch p, known := view.Pod(podName); {
	case isNetwork(kind):
		j.Traffic, err = netfault.Between(in.Config, view, j.Fault.GetPeers())
	case kind == diskFull && ownDisk(in.Node.StateDir, in.Node.RunDir):
		j.Store = in.Node.StateDir
	case kind == diskFull:
		j.QuotaFIFO = in.Node.RunPath(storage.FullFIFO)
	case !pressure && j.Fault.GetProcess() == theAgent:
		j.Agent, err = identify(os.Getpid())
	case !known:
		err = fmt.Errorf("%s does not know the pod %.80q", in.Node.Name, podName)
	case pressure:
		err = in.locateLoad(j, p)
	case j.Fault.GetProcess() == theCRIU:
		j.WorkDirs, err = in.workDirs(view, p)
	default:
		err = in.locateContainer(j, p)
	}
	return err
}

func (in *Injector) workDirs(view state.View, p state.Pod) ([]string, error) {
	moves, err := filepath.EvalSymlinks(in.Node.RunPath(node.MovesDir))
	dirs := []string{moves + "/" + node.CaptureID(p.UID) + "/", moves + "/resume-" + p.UID + "-"}
	for _, m := range view.OpenMigrations() {
		if m.UID == p.UID {
			dirs = append(dirs, moves+"/"+m.ID+"/")
		}
	}
	return dirs, err
}

// locateContainer takes the named container, or else the first that runs and is not an init container.
func (in *Injector) locateContainer(j *job, p state.Pod) error {
	name := j.Fault.GetContainer()
	for _, c := range p.Containers {
		if dir := in.Driver.Cgroup(p.UID, c.Name); (name == "" && !c.Init || name == c.Name) && populated(dir) {
			j.Containers = []string{dir}
			return nil
		}
	}
	if name != "" {
		return fmt.Errorf("pod %s runs no container %.80q on %s", p.Name, name, in.Node.Name)
	}
	return fmt.Errorf("pod %s does not run on %s", p.Name, in.Node.Name)
}

func (in *Injector) locateLoad(j *job, p state.Pod) error {
	for _, c := range p.Containers {
		if dir := in.Driver.Cgroup(p.UID, c.Name); populated(dir) {
			j.Containers = append(j.Containers, dir)
		}
	}
	if len(j.Containers) == 0 {
		return fmt.Errorf("pod %s does not run on %s", p.Name, in.Node.Name)
	}
	j.LoadCgroup = filepath.Join(filepath.Dir(j.Containers[0]), fmt.Sprintf("_drill-%.6x", sha256.Sum256([]byte(j.id()))))
	// The pod may have no limit, and the load must not make the kernel kill other processes.
	if most := node.ReadMemory().Available / 2; j.Fault.GetKind() == memoryPressure && int64(j.Fault.GetMemoryBytes()) > most {
		return fmt.Errorf("the load may take half of the memory that is available on %s; ask for at most %s", in.Node.Name, units.Size(most))
	}
	return nil
}
