package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	// maxSitesAsked limits the requests of one call. The other sites still get their round trips to the asked ones.
	maxSitesAsked = 32
	// roundTripsTTL is how long a result is reused, so that many callers cost the mesh no more than one.
	roundTripsTTL = 10 * time.Second
)

// sitesHandler collects round trips with Nodes.List, which agents of every version serve.
type sitesHandler struct {
	*handler

	mu      sync.Mutex // held while nodes are asked, so that concurrent callers share the result
	cached  *droverv1.RoundTripsResponse
	expires time.Time
}

func (h *sitesHandler) RoundTrips(ctx context.Context, _ *droverv1.RoundTripsRequest) (*droverv1.RoundTripsResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Now().Before(h.expires) {
		return h.cached, nil
	}
	nodes, err := h.backend.ListNodes(ctx)
	if err != nil {
		return nil, err
	}
	asked := onePerSite(nodes, h.config.Node)
	list := func(ctx context.Context, node string) ([]Node, error) {
		if node == h.config.Node {
			return nodes, nil
		} else if h.config.Peers == nil {
			return nil, nil
		}
		return h.peer(node).ListNodes(ctx)
	}
	var views [][]Node
	// A caller that leaves must not put a partial result in the cache.
	for _, a := range task.AskAll(context.WithoutCancel(ctx), namesOf(asked), task.Bounds{Timeout: peerPatience}, list) {
		views = append(views, a.Value) // the other sites have measured a silent one
	}
	h.cached, h.expires = shortestRoundTrips(asked, views), time.Now().Add(roundTripsTTL)
	return h.cached, nil
}

// onePerSite chooses the nodes to ask: self, and the first reachable node of each other site.
func onePerSite(nodes []Node, self string) []Node {
	var chosen []Node
	if i := slices.IndexFunc(nodes, func(n Node) bool { return n.Name == self }); i >= 0 {
		chosen = append(chosen, nodes[i])
	}
	for _, n := range nodes {
		covered := slices.ContainsFunc(chosen, func(c Node) bool { return c.Site == n.Site })
		if !covered && n.State == NodeAlive && n.Unreachable == "" && len(chosen) < maxSitesAsked {
			chosen = append(chosen, n)
		}
	}
	return chosen
}

// shortestRoundTrips merges the node lists of the asked nodes. The shortest value is the one least inflated by queues.
func shortestRoundTrips(asked []Node, views [][]Node) *droverv1.RoundTripsResponse {
	pairs := map[[2]string]*droverv1.RoundTrip{}
	for i, from := range asked {
		for _, to := range views[i] {
			if to.Site == from.Site || to.State != NodeAlive || to.RTTms <= 0 {
				continue
			}
			pair := [2]string{min(from.Site, to.Site), max(from.Site, to.Site)}
			if known := pairs[pair]; known == nil || to.RTTms < known.GetRttMs() {
				pairs[pair] = &droverv1.RoundTrip{A: pair[0], B: pair[1], RttMs: to.RTTms}
			}
		}
	}
	return &droverv1.RoundTripsResponse{RoundTrips: slices.SortedFunc(maps.Values(pairs), func(x, y *droverv1.RoundTrip) int {
		return cmp.Or(cmp.Compare(x.GetA(), y.GetA()), cmp.Compare(x.GetB(), y.GetB()))
	})}
}
