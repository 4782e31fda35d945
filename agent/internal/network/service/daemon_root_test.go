//go:build root

package service

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/state"
)

// The daemons are also a Service's endpoints, whose source NAT must not apply to their host ports.
func TestEachNodeServesADaemonsPortFromItsOwnPod(t *testing.T) {
	n := newNetwork(t)
	n.service("web", web)
	client, addr := n.run("client", "ams", false)
	n.needs = state.Needs{Daemon: true, HostPorts: []state.HostPort{{Port: 80, Protocol: state.TCP, To: 8080}, {Port: 80, Protocol: state.UDP, To: 8080}}}
	n.run("far", "fra", true)
	assert.Contains(t, n.outside.connect("tcp", "192.0.2.1:80")(), "refused", "ams has no daemon yet")
	n.run("near", "ams", true)
	for _, protocol := range []string{"tcp", "udp"} {
		assert.Equal(t, "near 192.0.2.9", n.outside.connect(protocol, "192.0.2.1:80")())
		assert.Equal(t, "far 10.77.0.1", n.hosts["ams"].connect(protocol, "10.77.0.2:80")())
		assert.Equal(t, "near "+addr, client.connect(protocol, "10.77.0.1:80")())
		assert.Equal(t, "far "+addr, client.connect(protocol, "10.77.0.2:80")())
	}

	flow := client.connect("udp", "10.77.0.2:80")
	assert.Contains(t, flow(), "far ")
	n.commit(state.DeletePod{Name: "far", UID: "far"})
	n.run("next", "fra", true)
	assert.Contains(t, flow(), "next ", "a flow follows an update")
}
