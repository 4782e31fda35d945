package flows

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/follow"
	"github.com/drover-mesh/drover/agent/internal/network/routing"
	"github.com/drover-mesh/drover/state"
)

// namedPeers is how many of a pod's peers Anchored names.
const namedPeers = 10

// Anchored returns the pods with connections that depend on this node wherever the pod runs, because it translates them.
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
		translated := keepsClient(f) || f.SNAT() && f.Orig.Src.Addr() != f.Reply.Dst.Addr()
		if !f.Open() || !translated || client == server {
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

// incarnation identifies a life of a pod. Its connections end with it.
type incarnation struct {
	uid   string
	epoch uint64
}

// Sweeper returns the loop that removes the masqueraded connections of pods that were removed or have failed over. No packet
// closes those, so they would count as anchored for days. The state must have caught up with the mesh.
func (c *Carrier) Sweeper(log *slog.Logger) *follow.Loop[map[netip.Addr]incarnation] {
	var before map[netip.Addr]incarnation
	sweep := func(_ context.Context, now map[netip.Addr]incarnation) (err error) {
		ended := maps.Clone(before)
		maps.DeleteFunc(ended, func(addr netip.Addr, old incarnation) bool { return now[addr] == old })
		if before = now; len(ended) == 0 || !routing.Tracked(c.State.View()) { // never retried: new connections may exist by then
			return nil
		}
		flows, err := c.Table.Of(slices.Collect(maps.Keys(ended))...)
		for _, f := range flows {
			if _, over := ended[f.Orig.Src.Addr()]; over && f.SNAT() && err == nil {
				err = c.Table.Delete(f)
			}
		}
		return unlessUnsupported(err)
	}
	var last cluster.Memo[map[netip.Addr]incarnation]
	plan := func(v state.View) map[netip.Addr]incarnation { return last.Of(v, incarnations) }
	swept := func(map[netip.Addr]incarnation) bool { return true }
	return &follow.Loop[map[netip.Addr]incarnation]{Name: "anchors", State: c.State, Plan: plan, Apply: sweep, Intact: swept, Log: log}
}

func incarnations(v state.View) map[netip.Addr]incarnation {
	all := map[netip.Addr]incarnation{}
	for _, p := range v.Pods() {
		life := incarnation{uid: p.UID}
		if p.Origin != nil {
			life.epoch = p.Origin.Epoch
		}
		all[p.Addr] = life
	}
	return all
}
