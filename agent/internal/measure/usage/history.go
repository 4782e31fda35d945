package usage

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/state"
)

// historyLength is how many calls of [History.Sample] a history covers.
const historyLength = 300

// Driver locates a pod's cgroups and files.
type Driver interface {
	process.Cgroups
	Dirs(p state.Pod) ([]driver.Dir, error)
}

// History remembers what this node's pods have used. It keeps the samples of a pod that has left until they are too old, so that a
// move does not erase its peak.
type History struct {
	Driver Driver

	mu    sync.Mutex
	round int
	pods  map[string]*record // by UID
}

type record struct {
	name    string
	addr    netip.Addr
	open    map[string]sample // where the next CPU average begins, by container; nil if the pod does not run here
	now     state.Resources
	points  []point
	files   int64
	scanned time.Time
}

type point struct {
	round int
	used  state.Resources
}

// Sample adds a point for each of the pods that runs.
func (h *History) Sample(pods []state.Pod) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.round++
	h.refresh(pods)
	for _, p := range pods {
		if r := h.pods[p.UID]; r != nil && r.open != nil {
			r.points = append(r.points, point{h.round, r.now})
			r.open, _ = beginPod(h.Driver, p) // after an error, the next refresh starts over
		}
	}
	maps.DeleteFunc(h.pods, func(_ string, r *record) bool {
		r.points = slices.DeleteFunc(r.points, func(p point) bool { return p.round <= h.round-historyLength })
		return len(r.points) == 0
	})
}

// refresh measures the present use. The caller holds h.mu.
func (h *History) refresh(pods []state.Pod) {
	if h.pods == nil {
		h.pods = map[string]*record{}
	}
	running := map[string]bool{}
	for _, p := range pods {
		r := h.pods[p.UID]
		if r == nil {
			r = &record{}
			h.pods[p.UID] = r
		}
		if len(r.open) == 0 {
			r.open, _ = beginPod(h.Driver, p) // a pod that can't be measured counts as not running
		}
		r.name, r.addr, running[p.UID] = p.Name, p.Addr, r.measure()
	}
	for uid, r := range h.pods {
		if !running[uid] {
			r.open = nil
		}
	}
}

// minCPUWindow is the shortest time over which CPU use means something: one period of a CPU limit.
const minCPUWindow = 100 * time.Millisecond

func (r *record) measure() (running bool) {
	var now state.Resources
	tooSoon := false
	for _, s := range r.open {
		if used, err := s.end(); err == nil {
			now.CPU, now.Memory = now.CPU+used.GetCpuMilli(), now.Memory+used.GetMemoryBytes()
			running, tooSoon = true, time.Since(s.at) < minCPUWindow
		}
	}
	if tooSoon {
		now.CPU = r.now.CPU
	}
	r.now = now
	return running
}

// peak returns the 95th percentile of the points. A new pod has only its present use.
func (r *record) peak() *droverv1.Resources {
	var cpu, memory []int64
	for _, p := range r.points {
		cpu, memory = append(cpu, p.used.CPU), append(memory, p.used.Memory)
	}
	cpu, memory = append(cpu, r.now.CPU), append(memory, r.now.Memory)
	slices.Sort(cpu)
	slices.Sort(memory)
	rank := (len(cpu)*95+99)/100 - 1
	return &droverv1.Resources{CpuMilli: cpu[rank], MemoryBytes: memory[rank]}
}

// Report measures the local pods, and adds the peaks of those that have left and still exist.
func (h *History) Report(local []state.Pod, exists func(uid string) bool) (all []*droverv1.MeasuredPod) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.refresh(local)
	for uid, r := range h.pods {
		if !exists(uid) && !slices.ContainsFunc(local, func(p state.Pod) bool { return p.UID == uid }) {
			continue
		}
		pod := &droverv1.MeasuredPod{Name: r.name, Address: r.addr.String(), Peak: r.peak()}
		if r.open != nil {
			pod.Now, pod.StateBytes = &droverv1.Resources{CpuMilli: r.now.CPU, MemoryBytes: r.now.Memory}, r.now.Memory+r.files
		}
		all = append(all, pod)
	}
	return all
}

// ScanFiles measures the files of the running pods whose last scan is older than maxAge. Calls must not be concurrent.
func (h *History) ScanFiles(ctx context.Context, pods []state.Pod, maxAge time.Duration) {
	h.mu.Lock()
	h.refresh(pods)
	due := maps.Clone(h.pods)
	maps.DeleteFunc(due, func(_ string, r *record) bool { return r.open == nil || time.Since(r.scanned) < maxAge })
	h.mu.Unlock()
	for _, p := range pods {
		r := due[p.UID]
		if r == nil || p.Migration != "" || p.Deleting { // a scan would keep its mounts busy
			continue
		}
		tally := disk.NewTally(0)
		dirs, _ := h.Driver.Dirs(p) // the size is an estimate: what can't be read is left out
		for _, dir := range dirs {
			_ = tally.Add(ctx, dir.Path)
		}
		h.mu.Lock()
		r.files, r.scanned = tally.Bytes(), time.Now()
		h.mu.Unlock()
	}
}
