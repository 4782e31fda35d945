package topology

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

// maxPodName limits the name of a pod that only its node knows: a cluster, a namespace and a name.
const maxPodName = 400

// graph is the sum of the nodes' answers about pods.
type graph struct {
	pods    map[string]state.Pod // by name; also those that the mesh has not adopted
	traffic []state.Traffic      // the most bytes first
	use     map[string]state.Use
}

// merger builds a graph. Answers identify pods by address, which a move never changes.
type merger struct {
	graph
	names  map[string]string  // by address
	left   map[[2]string]bool // a node, and the UID of a pod that has moved from it
	trusts func(node string) bool
	sums   map[edge]state.Traffic
	peaks  map[string]state.Resources
}

type edge struct{ pod, peer, via string }

func merge(v state.View, trusts func(string) bool, answers map[string]*droverv1.NodeMeasurements) graph {
	m := merger{
		graph: graph{pods: map[string]state.Pod{}, use: map[string]state.Use{}}, trusts: trusts,
		names: map[string]string{}, left: map[[2]string]bool{}, sums: map[edge]state.Traffic{}, peaks: map[string]state.Resources{},
	}
	for _, p := range v.Pods() {
		m.addPod(p)
	}
	for _, move := range v.Migrations() {
		m.left[[2]string{move.Source, move.UID}] = true
	}
	nodes := v.Nodes()
	for _, n := range nodes {
		m.addUnadopted(n, capped(answers[n.Name].GetPods()))
	}
	for _, n := range nodes {
		m.addFlows(n.Name, capped(answers[n.Name].GetFlows()))
		m.addUse(n.Name, capped(answers[n.Name].GetPods()))
	}
	for name, use := range m.use {
		use.Peak = m.peaks[name]
		m.use[name] = use
	}
	m.traffic = slices.SortedFunc(maps.Values(m.sums), func(a, b state.Traffic) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Pod, b.Pod), cmp.Compare(a.Peer, b.Peer), cmp.Compare(a.Via, b.Via))
	})
	return m.graph
}

func (m *merger) addPod(p state.Pod) {
	m.pods[p.Name] = p
	for _, addr := range p.Addrs() {
		m.names[addr.String()] = p.Name
	}
}

// addUnadopted adds the kubelet's pods that only their node knows. Each needs a free name, and a free address of that node.
func (m *merger) addUnadopted(n state.Node, pods []*droverv1.MeasuredPod) {
	if n.Kubernetes == nil {
		return
	}
	networks := n.Kubernetes.PodCIDRs
	if len(networks) == 0 || m.trusts(n.Name) { // some CNIs ignore the node's part
		networks = n.Kubernetes.ClusterCIDRs
	}
	for _, p := range pods {
		addr, _ := netip.ParseAddr(p.GetAddress()) // no network contains an invalid one
		_, taken := m.pods[p.GetName()]
		own := slices.ContainsFunc(networks, func(network netip.Prefix) bool { return network.Contains(addr) })
		if own && !taken && m.names[addr.String()] == "" && p.GetName() != "" && len(p.GetName()) <= maxPodName {
			m.addPod(state.Pod{Name: p.GetName(), Node: n.Name, Addr: addr})
		}
	}
}

// speaksFor reports whether a node is believed about a pod.
func (m *merger) speaksFor(node, pod string) bool {
	p, ok := m.pods[pod]
	return ok && (p.Node == node || m.left[[2]string{node, p.UID}] || m.trusts(node))
}

func (m *merger) addFlows(node string, flows []*droverv1.MeasuredFlow) {
	for _, f := range flows {
		from, to := m.names[f.GetFrom()], m.names[f.GetTo()]
		bytes, packets := plausible(f.GetBytesPerSecond(), maxPerSecond), plausible(f.GetPacketsPerSecond(), maxPerSecond)
		if to == "" || from == to || bytes == 0 || packets == 0 || f.GetFrom() != "" && !m.speaksFor(node, from) {
			continue
		}
		e := edge{pod: min(from, to), peer: max(from, to)}
		if from == "" {
			e = edge{pod: to, via: node}
		}
		m.sums[e] = state.Traffic{Pod: e.pod, Peer: e.peer, Via: e.via, Bytes: m.sums[e].Bytes + bytes, Packets: m.sums[e].Packets + packets}
	}
}

// addUse takes the present use from a pod's owner, and the peak from its former nodes too.
func (m *merger) addUse(node string, pods []*droverv1.MeasuredPod) {
	for _, p := range pods {
		name := m.names[p.GetAddress()]
		if !m.speaksFor(node, name) {
			continue
		}
		peak, known := resources(p.GetPeak()), m.peaks[name]
		m.peaks[name] = state.Resources{CPU: max(peak.CPU, known.CPU), Memory: max(peak.Memory, known.Memory)}
		if m.pods[name].Node == node && p.GetNow() != nil {
			m.use[name] = state.Use{Now: resources(p.GetNow()), State: plausible(p.GetStateBytes(), maxAmount)}
		}
	}
}

func resources(r *droverv1.Resources) state.Resources {
	return state.Resources{CPU: plausible(r.GetCpuMilli(), maxAmount), Memory: plausible(r.GetMemoryBytes(), maxAmount)}
}
