package configs

import (
	"fmt"
	"math"
	"net/netip"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The limits of the lists in [BGP].
const (
	maxBGPPeers    = 32
	maxCommunities = 32
)

// An Announcement is a kind of address that a node announces by BGP.
type Announcement string

// The kinds of addresses.
const (
	AnnouncePods          Announcement = "pods"          // each pod of the node
	AnnouncePodCIDR       Announcement = "podCIDR"       // the mesh's pod networks
	AnnounceClusterIPs    Announcement = "clusterIPs"    // of all Services
	AnnounceLoadBalancers Announcement = "loadBalancers" // of all Services
)

// A Community is a BGP community, as written in the configuration.
type Community string

// Numbers returns the two parts of a standard community or the three of a large one, or nil if c is invalid.
func (c Community) Numbers() (numbers []uint32) {
	switch c { // RFC 1997
	case "no-export":
		return []uint32{0xffff, 0xff01}
	case "no-advertise":
		return []uint32{0xffff, 0xff02}
	}
	parts := strings.SplitN(string(c), ":", 3)
	for _, part := range parts {
		n, err := strconv.ParseUint(part, 10, 32)
		if err != nil || len(parts) == 1 || len(parts) == 2 && n > math.MaxUint16 {
			return nil
		}
		numbers = append(numbers, uint32(n))
	}
	return numbers
}

// PeersOf returns the routers that a node connects to.
func (b BGP) PeersOf(node string) []BGPPeer {
	return slices.DeleteFunc(slices.Clone(b.Peers), func(p BGPPeer) bool { return !p.serves(node) })
}

func (p BGPPeer) serves(node string) bool { return len(p.Nodes) == 0 || slices.Contains(p.Nodes, node) }

func (k checker) bgp(c *Config) {
	b := c.BGP
	if len(b.Peers) > 0 {
		k.asn("bgp.asn", b.ASN)
	}
	k.assert(len(b.Peers) <= maxBGPPeers, "bgp.peers", "%d are too many", len(b.Peers))
	seen := map[netip.Addr]bool{}
	for i, p := range b.Peers {
		field := fmt.Sprintf("bgp.peers[%d]", i)
		if k.known(field) {
			continue
		}
		checker{doc: k.doc, want: wants(reflect.TypeFor[BGPPeer](), field)}.bgpPeer(field, p)
		if p.Address.IsValid() && p.serves(c.Node) {
			k.assert(!seen[p.Address], field+".address", "%s is listed twice", p.Address)
			seen[p.Address] = true
		}
	}
	for i, a := range b.Announce {
		k.oneOf(fmt.Sprintf("bgp.announce[%d]", i), string(a), names([]Announcement{AnnouncePods, AnnouncePodCIDR, AnnounceClusterIPs, AnnounceLoadBalancers})...)
	}
	k.assert(!c.Gateway || len(seen) == 0 || !slices.Contains(b.Announce, AnnouncePods), "gateway",
		"a gateway's connections would break when a pod's route moves to another node; set bgp.announce to a list with podCIDR instead of pods")
	k.assert(len(b.Communities) <= maxCommunities, "bgp.communities", "%d are too many", len(b.Communities))
	for i, community := range b.Communities {
		k.assert(community.Numbers() != nil, fmt.Sprintf("bgp.communities[%d]", i), "%q is not a community", community)
	}
	k.between("bgp.holdTime", b.HoldTime, 3*time.Second, time.Hour)
	if b.RestartTime != 0 {
		k.between("bgp.restartTime", b.RestartTime, time.Second, time.Hour)
	}
}

func (k checker) bgpPeer(field string, p BGPPeer) {
	k.required(field+".address", p.Address.IsValid())
	k.assert(canPeer(p.Address), field+".address", "%s is not valid", p.Address)
	k.asn(field+".asn", p.ASN)
	if local := p.LocalAddress; local.IsValid() {
		k.assert(canPeer(local) && local.Is4() == p.Address.Is4(), field+".localAddress", "%s cannot connect to %s", local, p.Address)
	}
	k.assert(p.PasswordFile == "" || path.IsAbs(p.PasswordFile), field+".passwordFile", "%q is not absolute", p.PasswordFile)
	if p.BFD != 0 {
		k.between(field+".bfd", p.BFD, 50*time.Millisecond, 10*time.Second)
	}
	for _, node := range p.Nodes {
		k.name(field+".nodes", node)
	}
}

func canPeer(a netip.Addr) bool {
	return a.Zone() == "" && !a.Is4In6() && (a.IsGlobalUnicast() || a.IsLoopback() || a.Is4() && a.IsLinkLocalUnicast())
}

func (k checker) asn(field string, n uint32) {
	k.required(field, n != 0 || k.doc.places[field].Line != 0)
	k.assert(n != 0 && n != math.MaxUint32, field, "%d is reserved", n)
}

func (k checker) between(field string, d Duration, least, most time.Duration) {
	k.assert(d >= Duration(least), field, "%q is too short", d)
	k.assert(d <= Duration(most), field, "%q is too long", d)
}

var interfaceForm = regexp.MustCompile(`^[a-zA-Z0-9_][a-zA-Z0-9_.-]{0,14}$`)

func (k checker) neighbors(c *Config) {
	name := c.Neighbors.Interface
	k.assert(name == "" || interfaceForm.MatchString(name), "neighbors.interface", "%q is not valid", name)
	k.assert(name == "" || !c.Gateway, "gateway", "a gateway's connections would break when another node answers for a pod; remove neighbors.interface")
	k.required("neighbors.interface", name != "" || len(c.Neighbors.LoadBalancerNodes) == 0)
	for i, node := range c.Neighbors.LoadBalancerNodes {
		k.name(fmt.Sprintf("neighbors.loadBalancerNodes[%d]", i), node)
	}
}

// format returns an indented line for each field that differs from the default.
func (b BGP) format() string {
	var out strings.Builder
	line := func(set bool, field, value string) {
		if set {
			fmt.Fprintf(&out, "  %s: %s\n", field, value)
		}
	}
	d := Default().BGP
	line(b.ASN != 0, "asn", strconv.FormatUint(uint64(b.ASN), 10))
	line(b.Peers != nil, "peers", list(b.Peers, BGPPeer.format))
	line(b.Announce != nil && !slices.Equal(b.Announce, d.Announce), "announce", list(names(b.Announce), text))
	line(b.Communities != nil, "communities", list(names(b.Communities), text))
	if b.HoldTime != 0 { // it is zero only if the Config was not made from Default
		line(b.HoldTime != d.HoldTime, "holdTime", text(b.HoldTime.String()))
		line(b.RestartTime != d.RestartTime, "restartTime", text(b.RestartTime.String()))
	}
	return out.String()
}

func (p BGPPeer) format() string {
	out := fmt.Sprintf("{address: %q, asn: %d", p.Address, p.ASN)
	add := func(set bool, field, value string) {
		if set {
			out += ", " + field + ": " + value
		}
	}
	add(p.Port != 0, "port", strconv.Itoa(int(p.Port)))
	add(p.LocalAddress.IsValid(), "localAddress", text(p.LocalAddress.String()))
	add(p.Multihop, "multihop", "true")
	add(p.PasswordFile != "", "passwordFile", text(p.PasswordFile))
	add(p.BFD != 0, "bfd", text(p.BFD.String()))
	add(p.Nodes != nil, "nodes", list(p.Nodes, text))
	return out + "}"
}
