package state

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func upgradedTo(t *testing.T, m *Machine, level FeatureLevel) *Machine {
	for _, n := range m.View().Nodes() {
		n.Version = VersionWithLevel("v1", level)
		must(t, m, RegisterNode{n})
	}
	must(t, m, RaiseFeatureLevel{Level: level})
	return m
}

func TestDaemonsOnDifferentNodesShareAHostPort(t *testing.T) {
	withPort := func(name, node string, daemon bool) CreatePod {
		c := creation(name, node)
		c.Needs = Needs{Daemon: daemon, HostPorts: []HostPort{{Port: 30080, Protocol: TCP, To: 80}}}
		return c
	}
	m, second := upgradedTo(t, networkMesh(t), LevelCopies), withPort("b", "fra", true)
	must(t, m, withPort("a", "ams", true))
	refuses(t, m, second, "leads to pod a already, at every node")

	upgradedTo(t, m, LevelWorkloads)
	require.Empty(t, Schedule(m.View(), Request{Needs: second.Needs, To: "ams"}).Node)
	require.Equal(t, "fra", Schedule(m.View(), Request{Needs: second.Needs, To: "fra"}).Node)
	must(t, m, second)
	m = reopened(t, m)
	refuses(t, m, withPort("c", "fra", true), "leads to pod b already, at fra")

	must(t, m, DeletePod{"b", "b"})
	refuses(t, m, withPort("plain", "fra", false), "leads to pod a already, at ams")
	refuses(t, m, ChangeObjects{Put: []Object{service(m, "web", `"type":"NodePort","ports":[{"port":80,"nodePort":30080}]`)}}, "pod a as a host port")
	must(t, m, DeletePod{"a", "a"})
	must(t, m, withPort("plain", "ams", false))
	refuses(t, m, second, "leads to pod plain already, at every node")
}
