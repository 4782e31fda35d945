package state

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// natMesh has one node at 192.0.2.1, and a token for any number of others.
func natMesh(t *testing.T, backend Backend) *Machine {
	m := New()
	must(t, m, SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16"), Backend: backend})
	must(t, m, startAt("ams", "192.0.2.1"))
	must(t, m, RaiseFeatureLevel{Level: LevelNAT})
	must(t, m, CreateToken{ID: "t", Hash: testImage, Uses: 100, Created: time.Unix(1, 0), Expires: time.Unix(9, 0)})
	return m
}

func startAt(name, addr string) RegisterNode {
	c := startAgent(name, LevelNAT)
	c.Node.Addr = netip.AddrPortFrom(netip.MustParseAddr(addr), 7400)
	return c
}

func joinBehindNAT(name string) UseToken {
	return UseToken{ID: "t", Hash: testImage, Node: name, Key: testImage, At: time.Unix(2, 0), FeatureLevel: LevelNAT, Tunnelled: true}
}

func TestNodesBehindNATGetTheirOwnAddresses(t *testing.T) {
	m := natMesh(t, WireGuard)
	must(t, m, SetNetwork{Network{NodeCIDR: netip.MustParsePrefix("172.20.0.0/28")}})
	must(t, m, startAt("by-hand", "172.20.0.1"))
	for i := 2; i < 15; i++ {
		for range 2 { // the first answer may be lost
			require.Equal(t, fmt.Sprint("172.20.0.", i), must(t, m, joinBehindNAT(fmt.Sprint("n", i))).Enrolment.Address.String())
		}
	}
	require.Contains(t, m.Apply(joinBehindNAT("late")).Reason, "has no free address")
	token, _ := m.View().Token("t")
	require.Len(t, token.Used, 13, "a refusal uses no token")

	require.Contains(t, m.Apply(startAt("n3", "172.20.0.2")).Reason, "172.20.0.2 is the address of node n2")
	require.Contains(t, m.Apply(SetNetwork{}).Reason, "the node CIDR can't change")
	must(t, m, ForgetNode{Name: "n2", At: time.Unix(3, 0)})
	must(t, m, CreateToken{ID: "u", Hash: testImage, Uses: 1, Created: time.Unix(1, 0), Expires: time.Unix(9, 0)}) // the removal has revoked t
	late := joinBehindNAT("late")
	late.ID = "u"
	require.Equal(t, "172.20.0.2", must(t, m, late).Enrolment.Address.String())
}

func TestNodeCIDRCapturesNothingElse(t *testing.T) {
	m := natMesh(t, WireGuard)
	for cidr, want := range map[string]string{
		"10.88.1.0/24": "overlaps 10.88.0.0/16", "10.87.0.0/20": "overlaps 10.87.0.0/16", "192.0.2.0/24": "node ams has an address in", "11.0.0.0/8": "/16 to /28",
	} {
		require.Contains(t, m.Apply(SetNetwork{Network{NodeCIDR: netip.MustParsePrefix(cidr)}}).Reason, want)
	}
	must(t, m, startAt("fra", "10.86.0.9"))
	require.Contains(t, m.Apply(joinBehindNAT("nyc")).Cure, "--node-cidr")
	must(t, m, startAt("fra", "192.0.2.2"))
	require.Equal(t, "10.86.0.1", must(t, m, joinBehindNAT("nyc")).Enrolment.Address.String())
	require.Equal(t, DefaultNodeCIDR(), m.View().Network().NodeCIDR)
	other := SetMesh{PodCIDR: m.View().PodCIDR(), Backend: WireGuard, NodeCIDR: netip.MustParsePrefix("172.20.0.0/24")}
	require.Contains(t, m.Apply(other).Reason, "the node CIDR of this mesh is 10.86.0.0/20")
}

func TestNATNeedsWireGuard(t *testing.T) {
	m, public := natMesh(t, VXLAN), startAt("ams", "192.0.2.1")
	public.Node.Endpoints = []string{"example.org"}
	for _, c := range []Command{public, joinBehindNAT("fra")} {
		require.Contains(t, m.Apply(c).Reason, "needs the overlay wireguard")
	}
}

func TestCheckEndpoint(t *testing.T) {
	for _, host := range []string{"203.0.113.7", "2001:db8::1", "ams", "a-1.example.org."} {
		require.NoError(t, CheckEndpoint(host))
	}
	for _, host := range []string{"", "203.0.113", "203.0.113.7:7400", "[2001:db8::1]", "0.0.0.0", "127.0.0.1", "fe80::1", "a b", "-a", strings.Repeat("a.", 127)} {
		require.Error(t, CheckEndpoint(host), host)
	}
}
