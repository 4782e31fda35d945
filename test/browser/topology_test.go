//go:build root && observability

package browser

import (
	"context"
	"net/http"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

type fixedTopology struct {
	droverv1connect.UnimplementedTopologyHandler
}

func (fixedTopology) GetTopology(context.Context, *droverv1.GetTopologyRequest) (*droverv1.GetTopologyResponse, error) {
	const ams, fra = "amsterdam-1", "frankfurt-1"
	return &droverv1.GetTopologyResponse{
		WindowMs: 120_000, Missing: []*droverv1.MissingNode{{Node: "frankfurt-2", Reason: hostile}},
		Links: []*droverv1.NodeLink{{
			A: ams, B: fra, RttMs: 8, Estimated: true, RateAb: 22 << 20,
			Path: &droverv1.NodePath{Kind: "relayed", Relay: "new-york-1", Reason: "the NAT of frankfurt-1 changes ports"},
		}},
		Traffic: []*droverv1.PodTraffic{
			{Pod: "redis-0", Node: fra, Peer: "game-8", PeerNode: ams, RttMs: 8, CrossSite: true, BytesPerSecond: 30 << 10, PacketsPerSecond: 240},
			{Pod: "game-8", Node: ams, PeerNode: ams, BytesPerSecond: 10 << 10, PacketsPerSecond: 60},
		},
	}, nil
}

func withTopology(rest http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", rest)
	mux.Handle(droverv1connect.NewTopologyHandler(fixedTopology{}))
	return mux
}
