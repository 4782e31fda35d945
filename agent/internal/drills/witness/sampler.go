package witness

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver/kubelet"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/internal/sys/detached"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/runc"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	jobFile    = "job.json"    // written by the agent
	recordFile = "record.json" // written by the sampler

	sampleEvery = 5 * time.Millisecond
	writeEvery  = 100 * time.Millisecond
	// maxGap ends a period if the sampler itself was held up, since the pod may have left and returned meanwhile.
	maxGap     = 200 * time.Millisecond
	maxPeriods = 50_000
)

// job tells the sampler what to watch.
type job struct {
	Drill   string    `json:"drill"`
	UID     string    `json:"uid"`
	Until   time.Time `json:"until"`
	Moves   string    `json:"moves"`             // the directory with the moves' work files
	Cgroups []string  `json:"cgroups,omitempty"` // of a host pod's containers
	Kubelet string    `json:"kubelet,omitempty"` // the store in which to find those of a kubelet's pod
}

func (j job) cgroups() ([]string, error) {
	if j.Kubelet != "" {
		return kubelet.Cgroups(j.Kubelet, j.UID)
	}
	return j.Cgroups, nil
}

// record is what the sampler has seen.
type record struct {
	Job       job       `json:"job"`
	PID       int       `json:"pid"`
	StartTime uint64    `json:"start_time"`
	Sampled   time.Time `json:"sampled"` // the last sample
	Runs      []period  `json:"runs"`
	Error     string    `json:"error,omitempty"`
}

type period struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
}

func (r *record) alive() bool {
	start, alive, _ := detached.StartTime(r.PID)
	return alive && start == r.StartTime
}

func (r *record) add(at time.Time, running bool) {
	last := len(r.Runs) - 1
	switch {
	case !running:
	case last >= 0 && r.Runs[last].Until.Equal(r.Sampled) && at.Sub(r.Sampled) <= maxGap:
		r.Runs[last].Until = at
	case len(r.Runs) == maxPeriods:
		r.Error = fmt.Sprintf("the pod paused more than %d times; run a shorter drill", maxPeriods)
	default:
		r.Runs = append(r.Runs, period{From: at, Until: at})
	}
	r.Sampled = at
}

// Sample is the sampler's main function. It returns when the job in dir expires or is removed.
func Sample(dir string) error {
	r := record{PID: os.Getpid()}
	var err error
	if r.StartTime, _, err = detached.StartTime(r.PID); err != nil {
		return err
	}
	var expires time.Time
	for first := true; ; first = false {
		j, err := shim.ReadJSON[job](filepath.Join(dir, jobFile))
		if err != nil || !first && j.Drill != r.Job.Drill {
			return err
		}
		if !j.Until.Equal(r.Job.Until) { // the job is new, or was renewed
			expires = task.Deadline(j.Until)
		}
		if time.Now().After(expires) {
			return errors.Join(os.RemoveAll(filepath.Join(dir, recordFile)), os.Remove(filepath.Join(dir, jobFile)), os.Remove(dir))
		}
		r.Job = j
		r.sampleFor(writeEvery)
		data, err := json.Marshal(r)
		if err == nil {
			err = durable.Replace(filepath.Join(dir, recordFile), data, 0o600)
		}
		if first { // later writes are retried, because a drill may fill the disk
			if err != nil {
				return err
			}
			if err := unix.Dup3(unix.Stdout, unix.Stderr, 0); err != nil { // closes the pipe on which the agent waits
				return err
			}
		}
	}
}

func (r *record) sampleFor(d time.Duration) {
	groups, lookupErr := r.Job.cgroups()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(sampleEvery) {
		at, running, err := sample(groups, r.Job.Moves)
		if err := errors.Join(lookupErr, err); err != nil {
			r.Error = err.Error()
		}
		r.add(at, running)
	}
}

// sample reports whether any container could execute at the returned time. Its reads are not atomic, so a process counts only
// if it could execute both before and after that time.
func sample(groups []string, moves string) (at time.Time, running bool, err error) {
	for _, group := range groups {
		pids, err := cgroup.Remaining(group)
		if err != nil {
			return time.Now(), false, err
		}
		if len(pids) == 0 || frozen(group) {
			continue
		}
		i := slices.IndexFunc(pids, func(pid int) bool { return runc.Executes(pid) && contained(pid) })
		if i < 0 || gated(group, moves) {
			continue
		}
		if at = time.Now(); !frozen(group) && runc.Executes(pids[i]) && !frozen(group) {
			return at, true, nil
		}
	}
	return time.Now(), false, nil
}

func frozen(group string) bool {
	frozen, err := cgroup.FreezerIn(group).Frozen()
	return err == nil && frozen
}

// contained tells the pod's own processes from CRIU, placeholders and a drill's load, which only share its cgroup.
func contained(pid int) bool {
	ours, _ := os.Readlink("/proc/self/ns/pid")
	theirs, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid))
	return !cgroup.Gone(err) && theirs != ours
}

// gated reports whether a cgroup's processes are being restored. They then execute only CRIU's code.
func gated(group, moves string) bool {
	workDirs, _ := filepath.Glob(filepath.Join(moves, "*", "restore", "*"))
	return slices.ContainsFunc(workDirs, func(work string) bool {
		r, err := criu.OpenRestore(work)
		return err == nil && r.Cgroup() == group && !r.Ran()
	})
}
