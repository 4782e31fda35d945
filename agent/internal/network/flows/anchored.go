package flows

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/conntrack"
)

// namedPeers is how many of a pod's peers Anchored names.
const namedPeers = 10

// Anchored returns the pods with connections that depend on this node wherever the pod runs, because it has given them its address.
func (c *Carrier) Anchored() ([]api.AnchoredPod, error) {
	flows, err := c.Table.All()
	names, pods := map[netip.Addr]string{}, map[string]api.AnchoredPod{}
	for _, p := range c.State.View().Pods() {
		for _, addr := range p.Addrs() {
			names[addr] = p.Name
		}
	}
	for _, f := range flows {
		client, server := names[f.Orig.Src.Addr()], names[f.Reply.Src.Addr()]
		open := f.Protocol == unix.IPPROTO_UDP || f.State == conntrack.Established
		if !open || !f.SNAT() || f.Orig.Src.Addr() == f.Reply.Dst.Addr() || client == server {
			continue
		}
		p, peer := pods[client], f.Orig.Dst
		if client != "" {
			p.Pod, p.Outgoing = client, p.Outgoing+1
		} else {
			p, peer = pods[server], f.Orig.Src
			p.Pod, p.Incoming = server, p.Incoming+1
		}
		if len(p.Peers) < namedPeers && !slices.Contains(p.Peers, peer.String()) {
			p.Peers = append(p.Peers, peer.String())
			slices.Sort(p.Peers)
		}
		pods[p.Pod] = p
	}
	return slices.SortedFunc(maps.Values(pods), func(a, b api.AnchoredPod) int { return strings.Compare(a.Pod, b.Pod) }), unlessUnsupported(err)
}
