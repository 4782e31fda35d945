package state

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// BenchmarkPlanRebalanceWithRules plans for 3,000 pods on 300 nodes. One pod in five has a rule about another pod.
func BenchmarkPlanRebalanceWithRules(b *testing.B) {
	const nodes, pods, sites = 300, 3000, 10
	m, site := New(), map[string]int{}
	for i := range nodes {
		site[fmt.Sprint("node", i)] = i % sites
		m.Apply(RegisterNode{host(fmt.Sprint("node", i), func(n *Node) { n.Site = fmt.Sprint("site", i%sites) })})
	}
	v, measured := m.View(), Measurements{RTT: func(x, y string) (time.Duration, bool) {
		return time.Duration(site[x]-site[y]).Abs() * 10 * time.Millisecond, true
	}}
	addr := netip.MustParseAddr("10.88.0.1")
	for i := range pods {
		name, front := fmt.Sprint("pod", i), fmt.Sprint("pod", i-i%10)
		c := annotatedPod(name, "", Needs{})
		switch i % 10 {
		case 1:
			c.Needs = ruled(appTerm(front, LabelHostname, true, 0))
		case 2:
			c = annotatedPod(name, "", Needs{}, AnnotationMaxLatency, "pod/"+front+"=30ms")
		}
		addr = addr.Next()
		v = v.WithPod(Pod{Name: name, UID: name, Addr: addr, Node: fmt.Sprint("node", i%nodes), Needs: c.Needs, Manifest: c.Manifest})
		measured.Traffic = append(measured.Traffic, talk(name, front, 10))
	}
	for b.Loop() {
		plan := PlanRebalance(v, RebalanceRequest{Measured: measured})
		require.NotEmpty(b, plan.Steps)
		b.ReportMetric(plan.After.Delay/plan.Before.Delay, "delay-left")
	}
}
