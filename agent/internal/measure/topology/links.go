package topology

import (
	"cmp"
	"slices"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/state"
)

// The largest values that a node may report.
const (
	maxRTTms     = 10_000
	maxPerSecond = 1e12
	maxAmount    = 1 << 50
)

// plausible returns x, or 0 if it is negative, above limit or NaN.
func plausible[T int64 | float64](x, limit T) T {
	if x >= 0 && x <= limit {
		return x
	}
	return 0
}

// distances is what gossip knows. 0 is unknown.
type distances interface {
	Measured(from, to string) time.Duration
	Estimated(a, b string) time.Duration
}

// links answers questions about the paths between live nodes.
type links struct {
	live      map[string]end
	gossip    distances
	siteRates map[[2]string]float64
}

type end struct {
	site    string
	trusted bool
	hidden  bool
	answer  *droverv1.NodeMeasurements
}

func newLinks(v state.View, unready cluster.Readiness, trusts func(string) bool, gossip distances, answers map[string]*droverv1.NodeMeasurements) links {
	l := links{live: map[string]end{}, gossip: gossip, siteRates: map[[2]string]float64{}}
	for _, n := range v.Nodes() {
		if unready(n.Name) == "" {
			l.live[n.Name] = end{n.Site, trusts(n.Name), n.Hidden(v.Network().NodeCIDR), answers[n.Name]}
		}
	}
	for _, from := range l.live {
		for name, rate := range from.answer.GetRates() {
			if to, ok := l.live[name]; ok && from.trusted { // a plain node speaks only for itself
				sites := [2]string{from.site, to.site}
				l.siteRates[sites] = max(l.siteRates[sites], plausible(rate, maxPerSecond))
			}
		}
	}
	return l
}

// rtt returns 0 for one node, for a dead one, and if nothing is known.
func (l links) rtt(a, b string) (rtt time.Duration, estimated bool) {
	x, aLives := l.live[a]
	y, bLives := l.live[b]
	if a == b || !aLives || !bLives {
		return 0, false
	}
	there, back := l.measured(a, b), l.measured(b, a)
	switch {
	case there == 0 && back == 0:
		rtt = l.gossip.Estimated(a, b)
		return rtt, rtt > 0
	case there > 0 && back > 0 && x.trusted && y.trusted:
		return min(there, back), false // the one least inflated by queues
	}
	return max(there, back), false // a plain node can't make itself look near
}

func (l links) measured(from, to string) time.Duration {
	reported := plausible(l.live[from].answer.GetRttMs()[to], maxRTTms)
	return cmp.Or(l.gossip.Measured(from, to), time.Duration(reported*float64(time.Millisecond)))
}

func (l links) knownRTT(a, b string) (time.Duration, bool) {
	rtt, _ := l.rtt(a, b)
	return rtt, rtt > 0 || a == b
}

// rate falls back to the best rate between other nodes of the same two sites.
func (l links) rate(from, to string) (float64, bool) {
	source := l.live[from]
	rate := cmp.Or(plausible(source.answer.GetRates()[to], maxPerSecond), l.siteRates[[2]string{source.site, l.live[to].site}])
	return rate, rate > 0
}

// maxReason limits what a node says about a path.
const maxReason = 200

// path returns the worse of the two directions, or nil if neither node is hidden.
func (l links) path(a, b string) (worse *droverv1.NodePath) {
	kinds, rank := []string{traversal.Direct, traversal.Relayed, traversal.Down}, -1
	for _, p := range []*droverv1.NodePath{l.live[a].answer.GetPaths()[b], l.live[b].answer.GetPaths()[a]} {
		if i := slices.Index(kinds, p.GetKind()); i > rank && len(p.GetRelay())+len(p.GetReason()) <= maxReason {
			worse, rank = p, i
		}
	}
	if worse == nil && (l.live[a].hidden || l.live[b].hidden) {
		return &droverv1.NodePath{Kind: "unknown"}
	}
	return worse
}
