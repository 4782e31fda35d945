package state

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// MaxEndpoints is how many endpoints a node may have.
const MaxEndpoints = 4

const behindNAT = "a node behind NAT"

// The last label begins with a letter, so a mistyped IPv4 address is no name.
var dnsName = regexp.MustCompile(`^([a-zA-Z0-9]([-a-zA-Z0-9]{0,61}[a-zA-Z0-9])?\.)*[a-zA-Z]([-a-zA-Z0-9]{0,61}[a-zA-Z0-9])?\.?$`)

// CheckEndpoint returns an error unless host is a unicast IP address or a DNS name.
func CheckEndpoint(host string) error {
	addr, err := netip.ParseAddr(host)
	_, port, _ := net.SplitHostPort(host)
	switch {
	case port != "":
		return fmt.Errorf("%.60q must have no port: leave it out", host)
	case err != nil && (len(host) > 253 || !dnsName.MatchString(host)):
		return fmt.Errorf("%.60q is neither an IP address nor a DNS name", host)
	case err == nil && (!addr.IsGlobalUnicast() || addr.Zone() != "" || addr.Is4In6()):
		return fmt.Errorf("other hosts can't reach %.60s", host)
	}
	return nil
}

// Contact returns what another node needs to open a tunnel to this one.
func (n Node) Contact() Node {
	return Node{Name: n.Name, Addr: n.Addr, Server: n.Server, Tunnels: n.Tunnels, Endpoints: n.Endpoints}
}

// CheckContact returns why the fields of [Node.Contact] are invalid, or "".
func (n Node) CheckContact() (reason string) {
	if len(n.Endpoints) > MaxEndpoints {
		return fmt.Sprintf("it has %d endpoints, more than the limit of %d", len(n.Endpoints), MaxEndpoints)
	}
	for _, host := range n.Endpoints {
		if err := CheckEndpoint(host); err != nil {
			return "its endpoint: " + err.Error()
		}
	}
	return checkTunnels(n.Tunnels)
}

// maxGenerationLead allows for the rotations that a mesh forgets when it is restored from a backup.
const maxGenerationLead = 1 << 16

// CheckTunnelKeys refuses another node's key, because WireGuard has one endpoint for each key. It also refuses a leap in the
// generation, which all nodes would follow until none is left.
func (n Node) CheckTunnelKeys(known []Node) error {
	var latest uint64
	for _, other := range known {
		for _, theirs := range other.Tunnels {
			latest = max(latest, theirs.Generation)
			if other.Name != n.Name && slices.ContainsFunc(n.Tunnels, theirs.sameKey) {
				return fmt.Errorf("%s claims the tunnel key of node %s", n.Name, other.Name)
			}
		}
	}
	if slices.ContainsFunc(n.Tunnels, func(t Tunnel) bool { return t.Generation > latest+maxGenerationLead }) {
		return fmt.Errorf("the tunnel keys of %s are far ahead of the mesh's generation %d", n.Name, latest)
	}
	return nil
}

// sameKey compares bytes, because base64 has several spellings of one key.
func (t Tunnel) sameKey(other Tunnel) bool {
	first, firstErr := base64.StdEncoding.DecodeString(t.Key)
	second, secondErr := base64.StdEncoding.DecodeString(other.Key)
	return firstErr == nil && secondErr == nil && bytes.Equal(first, second)
}

// Hidden reports whether a node is behind a NAT that lets no connection in. nodeCIDR is [Network.NodeCIDR].
func (n Node) Hidden(nodeCIDR netip.Prefix) bool {
	return len(n.Endpoints) == 0 && nodeCIDR.Contains(n.Addr.Addr())
}

// HolderOf returns the name of a node that has an address or was given it, other than except. It returns "" if there is none.
func (v View) HolderOf(addr netip.Addr, except string) string {
	return v.holderIn(netip.PrefixFrom(addr, addr.BitLen()), except)
}

func (v View) holderIn(p netip.Prefix, except string) string {
	for name, n := range table.All(v.t.nodes) {
		if name != except && p.Contains(n.Addr.Addr()) {
			return name
		}
	}
	for name, e := range table.All(v.t.enrolments) {
		if name != except && !e.Removed && p.Contains(e.Address) {
			return name
		}
	}
	return ""
}

// admitNAT refuses a node that claims another's address in the node CIDR, or that can't be behind NAT.
func (v View) admitNAT(n Node) Result {
	inside := v.t.network.NodeCIDR.Contains(n.Addr.Addr())
	switch {
	case !inside && len(n.Endpoints) == 0:
	case v.Backend() != WireGuard:
		return refused("node %s has an endpoint, which needs the overlay wireguard", n.Name)
	case inside && v.HolderOf(n.Addr.Addr(), n.Name) != "":
		return refused("%s is the address of node %s", n.Addr.Addr(), v.HolderOf(n.Addr.Addr(), n.Name)).
			withHint("set address in the configuration of " + n.Name + " back to the value that it joined with")
	}
	return Result{OK: true}
}

// checkNodeCIDR returns why the node CIDR of n would capture other traffic, or "".
func (v View) checkNodeCIDR(n Network) (reason string) {
	p := n.NodeCIDR
	if !p.IsValid() {
		return ""
	}
	if !p.Addr().Is4() || p != p.Masked() || p.Bits() < 16 || p.Bits() > 28 {
		return fmt.Sprintf("the node CIDR %s is not an IPv4 prefix of /16 to /28, such as %s", p, DefaultNodeCIDR())
	}
	others := slices.Concat(n.ranges(), reservedRanges(), []netip.Prefix{v.t.podCIDR})
	for _, node := range table.All(v.t.nodes) {
		if node.Kubernetes != nil {
			others = append(others, node.Kubernetes.networks()...)
		}
	}
	if i := slices.IndexFunc(others, p.Overlaps); i >= 0 {
		return fmt.Sprintf("the node CIDR %s overlaps %s, which is for pods or Services, or reserved", p, others[i])
	}
	return ""
}

// checkNodeCIDRChange is checkNodeCIDR, and also refuses a change that would affect a node.
func (v View) checkNodeCIDRChange(n Network) (reason string) {
	if was := v.t.network.NodeCIDR; was != n.NodeCIDR {
		for _, p := range []netip.Prefix{was, n.NodeCIDR} {
			if holder := v.holderIn(p, ""); holder != "" {
				return fmt.Sprintf("the node CIDR can't change: node %s has an address in %s", holder, p)
			}
		}
	}
	return v.checkNodeCIDR(n)
}

// DefaultNodeCIDR is the [Network.NodeCIDR] of a mesh that has set none. It is outside the range of carriers' NAT.
func DefaultNodeCIDR() netip.Prefix { return netip.MustParsePrefix("10.86.0.0/20") }

// giveAddress gives an enrolment the lowest free address of the node CIDR, unless it has one. A refusal changes nothing.
func (m *Machine) giveAddress(e *Enrolment) Result {
	v := m.View()
	n := v.Network()
	if v.Backend() != WireGuard {
		return refused("%s needs the overlay wireguard", behindNAT)
	}
	if !n.NodeCIDR.IsValid() {
		n.NodeCIDR = DefaultNodeCIDR()
		if reason := v.checkNodeCIDRChange(n); reason != "" {
			return refused("%s", reason).withHint("choose an unused range on a server: drover mesh network --node-cidr CIDR")
		}
	}
	taken := map[netip.Addr]bool{}
	for _, node := range table.All(m.t.nodes) {
		taken[node.Addr.Addr()] = true
	}
	for _, other := range table.All(m.t.enrolments) {
		taken[other.Address] = taken[other.Address] || !other.Removed
	}
	for a := n.NodeCIDR.Addr().Next(); !e.Address.IsValid() && n.NodeCIDR.Contains(a.Next()); a = a.Next() {
		if !taken[a] {
			e.Address = a
		}
	}
	if !e.Address.IsValid() {
		return refused("the node CIDR %s has no free address", n.NodeCIDR).withHint("remove the nodes that are gone: drover node rm")
	}
	m.t.network.NodeCIDR = n.NodeCIDR
	return Result{OK: true}
}
