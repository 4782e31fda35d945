package topology

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

// GetTopology implements [droverv1connect.TopologyHandler].
func (s *Service) GetTopology(ctx context.Context, req *droverv1.GetTopologyRequest) (*droverv1.GetTopologyResponse, error) {
	v, err := s.Reader.View(ctx, "reading the topology")
	if err != nil {
		return nil, err
	}
	if _, ok := v.Node(req.GetNode()); !ok && req.GetNode() != "" {
		return nil, api.Errorf(api.NotFound, "", "no node is named %q", req.GetNode()).WithCure("drover node ls shows the nodes")
	}
	s.refresh(ctx)
	last := s.recent()
	d := description{view: v, graph: last.graph, links: s.links(last), req: req}
	if req.GetPod() != "" && d.nodeOf(req.GetPod()) == "" {
		return nil, api.Errorf(api.NotFound, "", "no pod is named %q", req.GetPod()).WithCure("drover pod ls shows the pods")
	}
	between, traffic, pods := d.nodeLinks(), d.traffic(), d.pods()
	return &droverv1.GetTopologyResponse{
		Links: capped(between), Traffic: capped(traffic), Pods: capped(pods), Missing: last.missing,
		WindowMs: api.Milliseconds(s.Traffic.Window), Truncated: max(len(between), len(traffic), len(pods)) > maxEntries,
	}, nil
}

// description builds the lists of a response.
type description struct {
	view  state.View
	graph graph
	links links
	req   *droverv1.GetTopologyRequest
}

// matches reports whether a filter is empty or one of the names.
func matches(filter string, names ...string) bool {
	return filter == "" || slices.Contains(names, filter)
}

// nodeOf prefers the committed state, because the pod may have moved since the survey.
func (d description) nodeOf(pod string) string {
	p, _ := d.view.Pod(pod)
	return cmp.Or(p.Node, d.graph.pods[pod].Node)
}

func (d description) nodeLinks() (all []*droverv1.NodeLink) {
	nodes := slices.Sorted(maps.Keys(d.links.live))
	for i, a := range nodes {
		for _, b := range nodes[i+1:] {
			if matches(d.req.GetNode(), a, b) && len(all) <= maxEntries {
				rtt, estimated := d.links.rtt(a, b)
				there, _ := d.links.rate(a, b)
				back, _ := d.links.rate(b, a)
				all = append(all, &droverv1.NodeLink{A: a, B: b, RttMs: api.Milliseconds(rtt), Estimated: estimated, RateAb: there, RateBa: back, Path: d.links.path(a, b)})
			}
		}
	}
	return all
}

func (d description) traffic() (all []*droverv1.PodTraffic) {
	for _, t := range d.graph.traffic {
		a, _ := d.view.Node(d.nodeOf(t.Pod))
		b, _ := d.view.Node(cmp.Or(t.Via, d.nodeOf(t.Peer)))
		if matches(d.req.GetPod(), t.Pod, t.Peer) && matches(d.req.GetNode(), a.Name, b.Name) {
			rtt, _ := d.links.rtt(a.Name, b.Name)
			all = append(all, &droverv1.PodTraffic{
				Pod: t.Pod, Node: a.Name, Peer: t.Peer, PeerNode: b.Name, BytesPerSecond: t.Bytes, PacketsPerSecond: t.Packets,
				RttMs: api.Milliseconds(rtt), CrossSite: a.Site != b.Site,
			})
		}
	}
	return all
}

func (d description) pods() (all []*droverv1.MeasuredPod) {
	for _, name := range slices.Sorted(maps.Keys(d.graph.use)) {
		if use, node := d.graph.use[name], d.nodeOf(name); matches(d.req.GetPod(), name) && matches(d.req.GetNode(), node) {
			all = append(all, &droverv1.MeasuredPod{
				Name: name, Node: node, Address: d.graph.pods[name].Addr.String(), StateBytes: use.State,
				Now:  &droverv1.Resources{CpuMilli: use.Now.CPU, MemoryBytes: use.Now.Memory},
				Peak: &droverv1.Resources{CpuMilli: use.Peak.CPU, MemoryBytes: use.Peak.Memory},
			})
		}
	}
	return all
}
