package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/state/internal/table"
)

// Resources are amounts of CPU and memory.
type Resources struct {
	// CPU is in millicores.
	CPU int64 `json:"cpu"`
	// Memory is in bytes.
	Memory int64 `json:"memory"`
}

// plus returns r with other added that many times.
func (r Resources) plus(other Resources, times int) Resources {
	return Resources{CPU: r.CPU + int64(times)*other.CPU, Memory: r.Memory + int64(times)*other.Memory}
}

// Limits on a pod's needs, so that sums don't overflow and the log stays small.
const (
	maxRequest  = 1 << 50
	maxSelector = 64
	maxVolumes  = 64
)

// refusal returns why the needs of a new pod are invalid, or "".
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
	if err := n.placement().Validate(); err != nil {
		return err.Error()
	}
	return checkHostPorts(n.HostPorts)
}

// requests returns the pod's resource requests.
func (n Needs) requests() Resources { return Resources{CPU: n.CPU, Memory: n.Memory} }

// Scoring assumes these amounts for a pod without requests. Otherwise a node with a hundred such pods would score like an empty
// one. The amounts are kube-scheduler's (pkg/scheduler/util, DefaultMilliCPURequest and DefaultMemoryRequest).
const (
	defaultCPU    = 100
	defaultMemory = 200 << 20
)

func (n Needs) scored() Resources {
	return Resources{CPU: cmp.Or(n.CPU, defaultCPU), Memory: cmp.Or(n.Memory, defaultMemory)}
}

// Allocation sums up the pods that occupy a node.
type Allocation struct {
	Pods int
	// Owned is how many of those pods the node owns.
	Owned int
	// Requested is the sum of their requests.
	Requested Resources

	scored Resources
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
	a.scored = a.scored.plus(n.scored(), sign)
}

// Allocations returns the allocation of each node that has one. A migrating pod counts on both nodes, because its frozen copy
// stays on the source until the end.
func (v View) Allocations() map[string]Allocation { return v.allocations("", nil) }

// allocations is [View.Allocations] without the pod with that UID, and with each pod in planned also counted at its planned node.
func (v View) allocations(uid string, planned map[string]string) map[string]Allocation {
	taken := make(map[string]Allocation, table.Len(v.t.usage))
	for node, u := range table.All(v.t.usage) {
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
			a.add(pod.held())
			taken[node] = a
		}
	}
	return taken
}

// allocation returns what pods take of one node, without the pod with that UID.
func (v View) allocation(node, uid string) Allocation {
	a := table.At(v.t.usage, node).Allocation
	if pod, ok := v.PodByUID(uid); ok && slices.Contains(v.t.nodesOf(pod), node) {
		a.count(pod.held(), pod.Node == node, -1)
	}
	return a
}

// shortage returns which resources the node lacks for a pod, given what is already requested, or "". A node that has not reported
// its capacity lacks nothing.
func (n Node) shortage(taken Resources, needs Needs) (reason string) {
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

// cores formats millicores as Kubernetes does: "2" or "250m".
func cores(milli int64) string {
	if milli%1000 == 0 {
		return fmt.Sprint(milli / 1000)
	}
	return fmt.Sprintf("%dm", milli)
}

// formatBytes formats an amount of memory with a binary unit, rounded.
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
