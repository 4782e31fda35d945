// Package usage measures the CPU and memory that this node and its pods use, for drover top and for placement.
package usage

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/driver/process"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// window is the time over which CPU use is averaged. It spans ten periods of a CPU limit.
	window = time.Second
	// scanTimeout is how much longer a call waits for the scan of the store.
	scanTimeout = time.Second
)

// Meter implements [api.Meter] for this node.
type Meter struct {
	Node   *node.Node
	Driver process.Cgroups
	Reader *cluster.Reader
	Quota  *storage.Quota
	Tasks  *task.Group
}

var _ api.Meter = (*Meter)(nil)

// sample is a cgroup's CPU time at one moment.
type sample struct {
	group cgroup.Group
	cpu   time.Duration
	at    time.Time
}

func begin(g cgroup.Group) (sample, error) {
	cpu, err := g.CPUTime()
	return sample{g, cpu, time.Now()}, err
}

// end returns the average CPU use since the sample, and the working set now.
func (s sample) end() (*droverv1.Resources, error) {
	now, err := begin(s.group)
	if err != nil {
		return nil, err
	}
	if now.cpu >= s.cpu { // otherwise the container has restarted in a new cgroup
		now.cpu -= s.cpu
	}
	memory, err := s.group.WorkingSet()
	return &droverv1.Resources{CpuMilli: int64(1000*now.cpu.Seconds()/now.at.Sub(s.at).Seconds() + 0.5), MemoryBytes: memory}, err
}

// TopPods implements [api.Meter].
func (m *Meter) TopPods(ctx context.Context, req *droverv1.TopPodsRequest) (*droverv1.TopPodsResponse, error) {
	v, err := m.Reader.View(ctx, "measuring pods")
	if err != nil {
		return nil, err
	}
	pods := slices.DeleteFunc(v.PodsAt(m.Node.Name), func(p state.Pod) bool { return req.GetPod() != "" && p.Name != req.GetPod() })
	samples := make([]map[string]sample, len(pods))
	for i, p := range pods {
		if samples[i], err = beginPod(m.Driver, p); err != nil {
			return nil, fmt.Errorf("measuring pod %s: %w", p.Name, err)
		}
	}
	if !task.Sleep(ctx, window) {
		return nil, ctx.Err()
	}
	resp := &droverv1.TopPodsResponse{}
	for i, p := range pods {
		u, err := endPod(p, samples[i])
		if err != nil {
			return nil, fmt.Errorf("measuring pod %s: %w", p.Name, err)
		}
		resp.Pods = append(resp.Pods, u)
	}
	return resp, nil
}

// beginPod samples the containers that have a process.
func beginPod(cgroups process.Cgroups, p state.Pod) (map[string]sample, error) {
	samples := map[string]sample{}
	for _, c := range p.Containers {
		dir := cgroups.Cgroup(p.UID, c.Name)
		g, ok := cgroup.OfFreezer(dir)
		if pids, _ := cgroup.AllProcesses(dir); !ok || len(pids) == 0 {
			continue
		}
		if s, err := begin(g); err == nil {
			samples[c.Name] = s
		} else if !cgroup.Gone(err) {
			return nil, err
		}
	}
	return samples, nil
}

func endPod(p state.Pod, samples map[string]sample) (*droverv1.PodUsage, error) {
	var manifest corev1.Pod
	if err := json.Unmarshal(p.Manifest, &manifest); err != nil {
		return nil, fmt.Errorf("reading its manifest: %w", err)
	}
	var containers []*droverv1.ContainerUsage
	for _, c := range slices.Concat(manifest.Spec.InitContainers, manifest.Spec.Containers) {
		s, running := samples[c.Name]
		if !running {
			continue
		}
		used, err := s.end()
		if cgroup.Gone(err) { // it has just exited or moved
			continue
		}
		if err != nil {
			return nil, err
		}
		containers = append(containers, &droverv1.ContainerUsage{
			Name: c.Name, Used: used, Requests: resources(c.Resources.Requests, c.Resources.Limits), Limits: resources(c.Resources.Limits, nil),
		})
	}
	return sum(p, containers), nil
}

// resources converts a list of quantities. Those that it lacks come from defaults.
func resources(list, defaults corev1.ResourceList) *droverv1.Resources {
	all := corev1.ResourceList{}
	maps.Copy(all, defaults)
	maps.Copy(all, list)
	return &droverv1.Resources{CpuMilli: all.Cpu().MilliValue(), MemoryBytes: all.Memory().Value()}
}

func sum(p state.Pod, containers []*droverv1.ContainerUsage) *droverv1.PodUsage {
	u := &droverv1.PodUsage{
		Name: p.Name, Node: p.Node, Containers: containers, Used: &droverv1.Resources{}, Requests: &droverv1.Resources{}, Limits: &droverv1.Resources{},
		Asleep: p.Sleep != nil && len(containers) == 0, // the record lags behind a wake
	}
	add := func(to, r *droverv1.Resources) {
		to.CpuMilli += r.GetCpuMilli()
		to.MemoryBytes += r.GetMemoryBytes()
	}
	for _, c := range containers {
		add(u.GetUsed(), c.GetUsed())
		add(u.GetRequests(), c.GetRequests())
		add(u.GetLimits(), c.GetLimits())
	}
	for _, c := range containers {
		if c.GetLimits().GetCpuMilli() == 0 {
			u.Limits.CpuMilli = 0
		}
		if c.GetLimits().GetMemoryBytes() == 0 {
			u.Limits.MemoryBytes = 0
		}
	}
	return u
}

// TopNodes implements [api.Meter].
func (m *Meter) TopNodes(ctx context.Context, _ *droverv1.TopNodesRequest) (*droverv1.TopNodesResponse, error) {
	what := "measuring node " + m.Node.Name
	v, err := m.Reader.View(ctx, what)
	if err != nil {
		return nil, err
	}
	s, err := begin(cgroup.At("/"))
	if err == nil && !task.Sleep(ctx, window) {
		err = ctx.Err()
	}
	var used *droverv1.Resources
	if err == nil {
		used, err = s.end()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	self, _ := v.Node(m.Node.Name)
	allocated := v.Allocations()[m.Node.Name]
	return &droverv1.TopNodesResponse{Nodes: []*droverv1.NodeUsage{{
		Name: m.Node.Name, Site: self.Site, Used: used, Pods: uint32(allocated.Owned),
		Requests: &droverv1.Resources{CpuMilli: allocated.Requested.CPU, MemoryBytes: allocated.Requested.Memory},
		Capacity: &droverv1.Resources{CpuMilli: self.Capacity.CPU, MemoryBytes: self.Capacity.Memory},
		Store:    m.store(), // after the window, which would count the scan's CPU time
	}}}, nil
}

// store returns the disk usage of the state directory, or nil. A slow scan continues, so that a later call has its result.
func (m *Meter) store() *droverv1.StoreUsage {
	result := make(chan *droverv1.StoreUsage, 1)
	m.Tasks.Go(func(ctx context.Context) {
		defer close(result)
		used, scanErr := m.Quota.Used(ctx)
		if free, err := disk.Free(m.Node.StateDir); err == nil && scanErr == nil {
			result <- &droverv1.StoreUsage{UsedBytes: used, LimitBytes: m.Quota.Limit, FreeBytes: free}
		}
	})
	select {
	case u := <-result:
		return u
	case <-time.After(scanTimeout):
		return nil
	}
}
