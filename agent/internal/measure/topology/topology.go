// Package topology tells placement and users what the mesh has measured: round trips, link rates, traffic, and what pods use.
// Each node keeps its own measurements in memory, and whoever needs them asks. Nothing goes through Raft.
package topology

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/nftables/expr"
	"golang.org/x/sync/singleflight"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/measure/traffic"
	"github.com/drover-mesh/drover/agent/internal/measure/usage"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/internal/traversal"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

const (
	askTimeout = 2 * time.Second
	// maxReuse is how long the nodes' answers are reused, so that many callers cost the mesh no more than one.
	maxReuse = 3 * time.Second
	// maxEntries limits each list in a node's answer and in a response.
	maxEntries = 5000
)

func capped[T any](all []T) []T { return all[:min(len(all), maxEntries)] }

// Kubelet is what a Kubernetes node adds. It is zero on a plain host.
type Kubelet struct {
	// Unadopted returns the movable pods on this node that the mesh does not know yet.
	Unadopted func(context.Context) []state.Pod
	// Sockets returns matches for the packets of the kubelet's probes.
	Sockets func() [][]expr.Any
}

// Config is what a [Service] is built from.
type Config struct {
	Node      string
	Window    configs.Duration
	State     cluster.State
	Reader    *cluster.Reader
	Driver    usage.Driver
	Kubelet   Kubelet
	Rates     *Rates
	Members   cluster.Members
	Gossip    *gossip.Mesh
	Transport *transport.Transport
	Peers     *http.Client
	Paths     traversal.Reporter // may be nil
	Trusts    func(node string) bool
	Tasks     *task.Group
	Log       *slog.Logger
}

// Service measures this node, and collects the measurements of the others.
type Service struct {
	Config
	Traffic traffic.Meter

	use      usage.History
	scanning atomic.Bool
	sampling sync.Mutex // guards Traffic and failed
	failed   task.Logger

	asking singleflight.Group
	last   atomic.Pointer[survey]
}

// New returns a service. It starts nothing.
func New(c Config) *Service {
	window := time.Duration(cmp.Or(c.Window, configs.Default().TrafficWindow))
	return &Service{
		Config: c, Traffic: traffic.Meter{Node: c.Node, Window: window, KubeletSockets: c.Kubelet.Sockets}, use: usage.History{Driver: c.Driver},
		failed: task.LogOnce(c.Log.Error, "could not count the traffic of pods; retrying"),
	}
}

// A survey is the answers of all nodes at one time. It is not modified once it is stored.
type survey struct {
	taken   time.Time
	answers map[string]*droverv1.NodeMeasurements
	missing []*droverv1.MissingNode
	graph   graph
}

// Measurements asks the live nodes, unless it has just done so. It leaves out those that take more than 2 seconds. The caller
// must not modify the result.
func (s *Service) Measurements(ctx context.Context) state.Measurements {
	s.refresh(ctx)
	return s.Cached()
}

// Cached never waits. It has the round trips from gossip, and the rest if the nodes were asked within the last window.
func (s *Service) Cached() state.Measurements {
	last := s.recent()
	l := s.links(last)
	return state.Measurements{RTT: l.knownRTT, Rate: l.rate, Traffic: last.graph.traffic, Use: last.graph.use}
}

func (s *Service) recent() *survey {
	if last := s.last.Load(); last != nil && time.Since(last.taken) < s.Traffic.Window {
		return last
	}
	return &survey{}
}

func (s *Service) links(last *survey) links {
	return newLinks(s.State.View(), s.Members.Readiness(), s.Trusts, s.Gossip.Distances(), last.answers)
}

func (s *Service) refresh(ctx context.Context) {
	if time.Since(s.recent().taken) < min(maxReuse, s.interval()) {
		return
	}
	done := s.asking.DoChan("", func() (any, error) {
		// A caller that leaves must not put a partial result in the cache.
		result := takeSurvey(context.WithoutCancel(ctx), s.State.View().Nodes(), s.Members.Readiness(), s.ask)
		result.graph = merge(s.State.View(), s.Trusts, result.answers)
		s.last.Store(result)
		return result, nil
	})
	select {
	case <-done:
	case <-ctx.Done():
	}
}

func (s *Service) ask(ctx context.Context, node string) (*droverv1.NodeMeasurements, error) {
	if node == s.Node {
		return s.GetNodeMeasurements(ctx, nil)
	}
	return api.NewPeerClient(s.Peers, s.Node, node).GetNodeMeasurements(ctx)
}

func takeSurvey(
	ctx context.Context, nodes []state.Node, unready cluster.Readiness, ask func(context.Context, string) (*droverv1.NodeMeasurements, error),
) *survey {
	ctx, cancel := context.WithTimeout(ctx, askTimeout) // for all nodes together, because a placement waits
	defer cancel()
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	answers := task.AskAll(ctx, names, task.Bounds{Timeout: askTimeout}, func(ctx context.Context, node string) (*droverv1.NodeMeasurements, error) {
		if why := unready(node); why != "" {
			return nil, errors.New(why)
		}
		return ask(ctx, node)
	})
	s := &survey{taken: time.Now(), answers: map[string]*droverv1.NodeMeasurements{}}
	for _, a := range answers {
		if a.Err != nil {
			s.missing = append(s.missing, &droverv1.MissingNode{Node: a.Node, Reason: events.Clip(a.Err.Error())})
		} else {
			s.answers[a.Node] = a.Value
		}
	}
	return s
}
