package drill

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// defaultLease is assumed if the agent does not report the lease, which only servers do.
const defaultLease = 6 * time.Second

// thawTimeout is how long a frozen pod may take to resume before a drill refuses it.
const thawTimeout = 10 * time.Second

// mesh is what a step is planned from.
type mesh struct {
	status api.Status
	nodes  []*node // sorted by name
	pod    api.Pod
	others []api.Pod
}

type node struct {
	api.Node
	drills *droverv1.DrillStatus
	absent error // why the node cannot take part
	down   bool
}

// survey asks for the state of the mesh, and changes nothing.
func survey(ctx context.Context, place Place, pod string) (m mesh, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	home := place.Agent(place.Home)
	if m.status, err = home.GetStatus(ctx); err != nil {
		return m, err
	}
	if m.status.Leader == "" {
		return m, api.Errorf(api.Unavailable, "planning the drill", "the mesh has no leader").WithCure("see drover status")
	}
	pods, err := home.ListPods(ctx, false)
	if err != nil {
		return m, err
	}
	if pod == "" {
		if place.Lab == nil || len(pods) != 1 {
			return m, api.Errorf(api.InvalidArgument, "planning the drill", "the scenario names no pod").WithCure("choose one with --pod NAME")
		}
		pod = pods[0].Name
	}
	if m.pod, err = awaitThaw(ctx, home, pod); err != nil {
		return m, err
	}
	m.others = slices.DeleteFunc(pods, func(p api.Pod) bool {
		return p.Name == m.pod.Name || slices.Contains([]api.PodPhase{api.PodStopped, api.PodSucceeded, api.PodFailed}, p.Phase)
	})
	nodes, err := home.ListNodes(ctx)
	if err != nil {
		return m, err
	}
	for _, n := range nodes {
		m.nodes = append(m.nodes, &node{Node: n})
	}
	slices.SortFunc(m.nodes, func(a, b *node) int { return strings.Compare(a.Name, b.Name) })
	var names []string
	for _, n := range m.nodes {
		names = append(names, n.Name)
	}
	return m, askAll(ctx, askTimeout, names, func(ctx context.Context, name string) error {
		n := m.nodes[slices.Index(names, name)]
		if n.State != api.NodeAlive {
			n.absent, n.down = fmt.Errorf("it is %s", n.State), true
		} else if n.drills, n.absent = place.Agent(n.Name).GetDrill(ctx, &droverv1.GetDrillRequest{Node: n.Name}); n.absent != nil {
			n.down = api.AsError(n.absent).Code != api.FailedPrecondition // an agent that is too old still votes
		}
		return nil
	})
}

// awaitThaw returns a pod once it is not frozen, or after thawTimeout. Checkpoints and standby updates freeze a healthy pod briefly.
func awaitThaw(ctx context.Context, agent Agent, name string) (pod api.Pod, err error) {
	poll(ctx, thawTimeout, func(context.Context) bool {
		pod, err = agent.GetPod(ctx, name) // with poll's context, the last answer could be a timeout instead of the phase
		return err != nil || pod.Phase != api.PodFrozen
	})
	return pod, cmp.Or(err, ctx.Err())
}

// node returns nil if the mesh has no such node.
func (m mesh) node(name string) *node {
	if i, ok := slices.BinarySearchFunc(m.nodes, name, func(n *node, name string) int { return strings.Compare(n.Name, name) }); ok {
		return m.nodes[i]
	}
	return nil
}

func (m mesh) names(keep func(*node) bool) (names []string) {
	for _, n := range m.nodes {
		if keep(n) {
			names = append(names, n.Name)
		}
	}
	return names
}

func (m mesh) lease() time.Duration {
	return cmp.Or(time.Duration(m.status.LeaseMS)*time.Millisecond, defaultLease)
}

// checkOptedIn returns why a drill must not act on a node.
func (m mesh) checkOptedIn(name string) error {
	switch n := m.node(name); {
	case n == nil:
		return refusal("see drover node ls", "the mesh has no node %q", name)
	case n.absent != nil:
		e := api.AsError(n.absent)
		return refusal(cmp.Or(e.Cure, "see drover node describe "+name), "%s cannot take part: %s", name, e.Why)
	case !n.drills.GetEnabled():
		return refusal("set drills: {enabled: true} in the node's configuration, and restart its agent", "%s does not allow drills", name)
	}
	return nil
}

func refusal(cure, format string, args ...any) error {
	return api.Errorf(api.FailedPrecondition, "", format, args...).WithCure(cure)
}
