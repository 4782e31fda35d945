package state

import (
	"fmt"
	"net/netip"
	"testing"
)

// BenchmarkApply creates a pod in a mesh with ten pods per node, and takes a view, as a server does after each command.
func BenchmarkApply(b *testing.B) {
	needs := Needs{CPU: 100, Memory: gib / 4}
	for _, pods := range []int{100, 1000, 10000} {
		b.Run(fmt.Sprintf("pods=%d", pods), func(b *testing.B) {
			m, nodes := New(), pods/10
			m.Apply(SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
			for i := range nodes {
				m.Apply(RegisterNode{host(fmt.Sprintf("node%d", i))})
			}
			for i := range pods {
				m.Apply(placedAt(fmt.Sprintf("node%d", i%nodes), fmt.Sprintf("pod%d", i), needs))
			}
			var creates []Command // spread over the names and the nodes
			for i := range 100 {
				creates = append(creates, placedAt(fmt.Sprintf("node%d", i*nodes/100), fmt.Sprintf("pod%d-new", i*pods/100), needs))
			}
			m.View()
			before := *m
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				*m = before // the mesh keeps its size
				if r := m.Apply(creates[i%len(creates)]); !r.OK {
					b.Fatal(r.Reason)
				}
				m.View()
			}
		})
	}
}
