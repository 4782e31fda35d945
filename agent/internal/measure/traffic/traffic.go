// Package traffic counts in the kernel which pods talk to each other, and which have clients outside the mesh.
//
// One node counts each packet: the sending pod's, or the one where the client enters. So the mesh's traffic is the sum of the
// nodes' averages. That also holds across a move: the source's share fades as the target's grows.
package traffic

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/google/nftables/expr"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/state"
)

// Meter keeps this node's table, and averages its counters. Calls must not be concurrent.
type Meter struct {
	Node   string
	Window time.Duration
	// KubeletSockets returns matches for the packets of the kubelet's probes. It is nil on a plain host.
	KubeletSockets func() [][]expr.Any

	netns   int // 0 outside tests
	layout  layout
	adopted cluster.Memo[map[netip.Addr]bool]
	stamp   nft.Stamp
	totals  Counts
	sampled time.Time
	window  window
}

// Rates returns the traffic per second over the last window.
func (m *Meter) Rates() Counts { return m.window.rates() }

// Sample reads the counters, and installs the table if it is missing or outdated. local are the pods that run on this node.
func (m *Meter) Sample(v state.View, local []state.Pod, now time.Time) error {
	self, _ := v.Node(m.Node)
	intact := m.stamp != "" && m.stamp.Matches(m.netns, Table)
	if intact {
		totals, err := read(m.netns)
		if err != nil {
			return err
		}
		gained := totals.since(m.totals)
		if self.Kubernetes != nil {
			gained = attribute(gained, self.Kubernetes.PodCIDRs, addresses(local), m.adopted.Of(v, allAddresses))
		}
		m.window, m.totals = m.window.add(gained, now.Sub(m.sampled), m.Window), totals
	}
	m.sampled = now
	want := m.layoutOf(v, self)
	if intact && reflect.DeepEqual(want, m.layout) {
		return nil
	}
	stamp, err := install(m.netns, want, max(m.Window, time.Minute))
	if err != nil {
		return fmt.Errorf("installing the nftables table %s: %w", Table, err)
	}
	m.layout, m.stamp, m.totals = want, stamp, nil
	return nil
}

func (m *Meter) layoutOf(v state.View, self state.Node) layout {
	l := layout{networks: []netip.Prefix{v.PodCIDR(), v.PodCIDR6()}, kubernetes: self.Kubernetes != nil}
	for _, n := range v.Nodes() {
		if n.Kubernetes == nil {
			continue
		}
		l.networks = append(l.networks, n.Kubernetes.ClusterCIDRs...)
		if l.kubernetes && n.Kubernetes.Cluster == self.Kubernetes.Cluster {
			l.nodes = append(l.nodes, n.Addr.Addr())
		}
	}
	slices.SortFunc(l.networks, netip.Prefix.Compare)
	l.networks = slices.DeleteFunc(slices.Compact(l.networks), func(p netip.Prefix) bool { return !p.IsValid() })
	if m.KubeletSockets != nil {
		l.probes = m.KubeletSockets()
	}
	return l
}

func addresses(pods []state.Pod) map[netip.Addr]bool {
	all := map[netip.Addr]bool{}
	for _, p := range pods {
		for _, addr := range p.Addrs() {
			all[addr] = true
		}
	}
	return all
}

// attribute keeps the flows that a Kubernetes node has to count. Its pods that drover can't move, such as an ingress controller,
// count as clients that enter here.
func attribute(all Counts, networks []netip.Prefix, local, adopted map[netip.Addr]bool) Counts {
	fixed := func(addr netip.Addr) bool {
		return !local[addr] && !adopted[addr] && slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(addr) })
	}
	own := Counts{}
	for f, c := range all {
		switch {
		case !f.From.IsValid(), fixed(f.From):
			own.add(Flow{To: f.To}, c)
		case fixed(f.To):
			own.add(Flow{To: f.From}, c)
		case local[f.From]:
			own.add(f, c)
		}
	}
	return own
}

func allAddresses(v state.View) map[netip.Addr]bool { return addresses(v.Pods()) }
