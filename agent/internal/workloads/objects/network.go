package objects

import (
	"cmp"
	"context"
	"net/netip"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

// GetNetwork implements [api.Networks].
func (s *Service) GetNetwork(ctx context.Context, _ *droverv1.GetNetworkRequest) (*droverv1.NetworkSettings, error) {
	const what = "reading the network settings"
	v, err := s.Reader.View(ctx, what)
	if err := cmp.Or(err, requireLevel(v, state.LevelNetwork, what)); err != nil {
		return nil, err
	}
	return settingsOf(v.Network()), nil
}

// UpdateNetwork implements [api.Networks].
func (s *Service) UpdateNetwork(ctx context.Context, req *droverv1.NetworkSettings) (*droverv1.NetworkSettings, error) {
	const what = "changing the network settings"
	if err := s.Proposer.Sync(ctx, what); err != nil {
		return nil, err
	}
	var invalid error
	parse := func(texts ...string) []netip.Prefix {
		parsed := make([]netip.Prefix, len(texts))
		for i, text := range texts {
			var err error
			if parsed[i], err = netip.ParsePrefix(text); err != nil {
				invalid = api.Errorf(api.InvalidArgument, what, "%.60q is not a prefix", text).
					WithCure("write it like 192.0.2.0/24, or 192.0.2.1/32 for one address")
			}
		}
		return parsed
	}
	n := s.State.View().Network()
	if req.ServiceCidr != nil {
		n.ServiceCIDR = parse(req.GetServiceCidr())[0]
	}
	if req.NodeCidr != nil {
		n.NodeCIDR = parse(req.GetNodeCidr())[0]
	}
	if list := req.GetLoadBalancerPool(); list != nil {
		n.LoadBalancerPool = parse(list.GetPrefixes()...)
	}
	if req.Egress != nil {
		n.Egress = req.GetEgress()
	}
	if list := req.GetNoMasquerade(); list != nil {
		n.NoMasquerade = parse(list.GetPrefixes()...)
	}
	if invalid != nil {
		return nil, invalid
	}
	return settingsOf(n), s.Proposer.Commit(ctx, what, state.SetNetwork{Network: n})
}

func settingsOf(n state.Network) *droverv1.NetworkSettings {
	list := func(prefixes []netip.Prefix) *droverv1.PrefixList {
		out := &droverv1.PrefixList{}
		for _, p := range prefixes {
			out.Prefixes = append(out.Prefixes, p.String())
		}
		return out
	}
	s := &droverv1.NetworkSettings{
		ServiceCidr: new(n.ServiceCIDR.String()), LoadBalancerPool: list(n.LoadBalancerPool), Egress: &n.Egress, NoMasquerade: list(n.NoMasquerade),
	}
	if n.NodeCIDR.IsValid() {
		s.NodeCidr = new(n.NodeCIDR.String())
	}
	return s
}
