package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Resources are an amount of what pods request and nodes have.
type Resources struct {
	// CPU is in thousandths of a core.
	CPU int64 `json:"cpu"`
	// Memory is in bytes.
	Memory int64 `json:"memory"`
}

// plus returns r with other added that many times.
func (r Resources) plus(other Resources, times int) Resources {
	return Resources{CPU: r.CPU + int64(times)*other.CPU, Memory: r.Memory + int64(times)*other.Memory}
}

// Bounds of what a pod may ask for: sums of many of them must not overflow, and the log keeps them.
const (
	maxRequest  = 1 << 50
	maxSelector = 64
	maxVolumes  = 64
)

// refusal says what is wrong with the needs of a new pod.
func (n Needs) refusal() string {
	switch {
	case n.CPU < 0 || n.CPU > maxRequest, n.Memory < 0 || n.Memory > maxRequest:
		return fmt.Sprintf("it requests %d thousandths of a core and %d bytes of memory", n.CPU, n.Memory)
	case len(n.Selector) > maxSelector:
		return fmt.Sprintf("its selector has %d labels: at most %d are kept", len(n.Selector), maxSelector)
	case len(n.Volumes) > maxVolumes:
		return fmt.Sprintf("it has %d volumes: at most %d are kept", len(n.Volumes), maxVolumes)
	case n.Pinned != clip(n.Pinned, maxReason):
		return "the reason that it can't leave its node is no text, or too long"
	}
	for key, value := range n.Selector {
		if len(key) > 2*maxName || len(value) > maxName || clip(key+value, 3*maxName) != key+value {
			return "its selector has a label that no node can have"
		}
	}
	return refuseHostPorts(n.HostPorts)
}

// requests is what the pod asks for.
func (n Needs) requests() Resources { return Resources{CPU: n.CPU, Memory: n.Memory} }

// What a pod that requests nothing is taken to use, where nodes are compared: else one with a hundred such pods would be
// as good as an empty one. The amounts are kube-scheduler's (pkg/scheduler/util, DefaultMilliCPURequest and
// DefaultMemoryRequest).
const (
	usualCPU    = 100
	usualMemory = 200 << 20
)

func (n Needs) usual() Resources {
	return Resources{CPU: cmp.Or(n.CPU, usualCPU), Memory: cmp.Or(n.Memory, usualMemory)}
}

// Allocation is what pods take of a node.
type Allocation struct {
	Pods int
	// Owned are those of them that the node owns.
	Owned int
	// Requested is what these pods request.
	Requested Resources

	usual Resources
}

// add counts a pod that the node doesn't own yet.
func (a *Allocation) add(n Needs) { a.count(n, false, 1) }

// count adds a pod (sign 1) or subtracts it (sign -1).
func (a *Allocation) count(n Needs, owned bool, sign int) {
	a.Pods += sign
	if owned {
		a.Owned += sign
	}
	a.Requested = a.Requested.plus(n.requests(), sign)
	a.usual = a.usual.plus(n.usual(), sign)
}

// Allocations say what is taken of each node: by the pods that it owns, by those that an open migration brings there, and
// by those that one takes away, whose frozen copy is there to the end. Nodes of which nothing is taken are not in it.
func (v View) Allocations() map[string]Allocation { return v.allocations("", nil) }

// allocations is [View.Allocations] without the pod with that UID, and with each pod in planned also counted at its planned node.
func (v View) allocations(uid string, planned map[string]string) map[string]Allocation {
	taken := make(map[string]Allocation, v.t.usage.len())
	for node, u := range v.t.usage.all() {
		taken[node] = u.Allocation
	}
	if pod, ok := v.PodByUID(uid); ok {
		for _, node := range v.t.nodesOf(pod) {
			taken[node] = v.allocation(node, uid)
		}
	}
	for other, node := range planned {
		if pod, ok := v.PodByUID(other); ok && other != uid && !slices.Contains(v.t.nodesOf(pod), node) {
			a := taken[node]
			a.add(pod.Needs)
			taken[node] = a
		}
	}
	return taken
}

// allocation returns what pods take of one node, without the pod with that UID.
func (v View) allocation(node, uid string) Allocation {
	a := v.t.usage.at(node).Allocation
	if pod, ok := v.PodByUID(uid); ok && slices.Contains(v.t.nodesOf(pod), node) {
		a.count(pod.Needs, pod.Node == node, -1)
	}
	return a
}

// lacks says what a node of which that much is taken lacks for a pod, or returns "". A node that has not said what it
// has lacks nothing.
func (n Node) lacks(taken Resources, needs Needs) (reason string) {
	want, has := taken.plus(needs.requests(), 1), n.Capacity
	var lack []string
	if has.CPU > 0 && needs.CPU > 0 && want.CPU > has.CPU {
		lack = append(lack, fmt.Sprintf("%s CPU is requested, and %s of %s is free", cores(needs.CPU), cores(max(0, has.CPU-taken.CPU)), cores(has.CPU)))
	}
	if has.Memory > 0 && needs.Memory > 0 && want.Memory > has.Memory {
		lack = append(lack, fmt.Sprintf("%s of memory is requested, and %s of %s is free",
			formatBytes(needs.Memory), formatBytes(max(0, has.Memory-taken.Memory)), formatBytes(has.Memory)))
	}
	return strings.Join(lack, "; ")
}

// cores writes thousandths of a core as Kubernetes does: "2" or "250m".
func cores(milli int64) string {
	if milli%1000 == 0 {
		return fmt.Sprint(milli / 1000)
	}
	return fmt.Sprintf("%dm", milli)
}

// formatBytes writes an amount of memory with a binary unit, rounded.
func formatBytes(n int64) string {
	switch {
	case n == 0:
		return "0"
	case n >= 10<<30:
		return fmt.Sprintf("%d GiB", (n+1<<29)>>30)
	case n >= 1<<20:
		return fmt.Sprintf("%d MiB", (n+1<<19)>>20)
	default:
		return fmt.Sprintf("%d KiB", (n+1<<9)>>10)
	}
}
