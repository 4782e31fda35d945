package control

import (
	"cmp"
	"context"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/gossip"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/offline"
	"github.com/drover-mesh/drover/agent/internal/moves"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/placement/drain"
	"github.com/drover-mesh/drover/agent/internal/workloads/podapi"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/transport"
)

// Nodes serves the API for nodes and placement.
type Nodes struct {
	Drainer    *drain.Drainer
	Node       *node.Node
	Gossip     *gossip.Mesh
	Migrations *moves.Migrations
	Pods       *podapi.Pods
	Proposer   *cluster.Proposer
	Quorum     *quorum.Quorum
	Reachable  *cluster.Reachability
	Reader     *cluster.Reader
	Readiness  func() cluster.Readiness
	Measurer   *cluster.Measurer
	State      *offline.Mesh
	Transport  *transport.Transport
}

// ProbePaths has the paths to all nodes probed, for the next time that a user looks.
func (h *Nodes) ProbePaths() {
	for _, m := range h.Gossip.Members() {
		h.Reachable.Check(m.Node)
	}
}

// ListNodes implements [api.Nodes].
func (h *Nodes) ListNodes(context.Context) ([]api.Node, error) {
	v := h.State.View()
	allocated, states := v.Allocations(), h.nodeStates()
	var out []api.Node
	for _, n := range v.Nodes() {
		out = append(out, h.node(n, allocated[n.Name], states))
	}
	return out, nil
}

// nodeStates returns the state of each node according to gossip.
func (h *Nodes) nodeStates() map[string]gossip.Member {
	states := map[string]gossip.Member{}
	for _, m := range h.Gossip.Members() {
		states[m.Node] = m
	}
	return states
}

func (h *Nodes) node(n state.Node, allocated state.Allocation, states map[string]gossip.Member) api.Node {
	version, _ := n.Agent()
	x := api.Node{
		Name: n.Name, Site: n.Site, Address: n.Addr.String(), Gossip: n.Gossip.String(), State: api.NodeUnknown, Cordoned: n.Cordoned,
		Alarms: cluster.Alarms(n), Role: role(h.Quorum.Status(), n), Version: version, Arch: n.Arch, Kernel: n.Kernel, CRIU: n.CRIU,
		Capacity: resources(n.Capacity), Requested: resources(allocated.Requested), Labels: n.Labels(), Pods: allocated.Owned,
		RTTms: api.Milliseconds(cmp.Or(h.Gossip.RTT(n.Name), h.Transport.RTT(n.Name))),
	}
	for _, t := range n.Taints {
		x.Taints = append(x.Taints, t.String())
	}
	if s, ok := states[n.Name]; ok {
		x.State, x.Lag = api.NodeState(s.State), string(cluster.LagOf(s, h.Quorum.Leader()))
	}
	if x.State == api.NodeAlive {
		x.Unreachable = h.Reachable.Problem(n.Name)
	}
	return x
}

func resources(r state.Resources) api.Resources {
	return api.Resources{CPUMilli: r.CPU, MemoryBytes: r.Memory}
}

func role(q quorum.Status, n state.Node) string {
	switch {
	case n.Name == q.Leader:
		return "leader"
	case slices.Contains(q.Voters, n.Name), n.Server && len(q.Voters) == 0: // an offline node knows no better
		return "voter"
	case n.Server:
		return "joining"
	}
	return "plain"
}

// GetNode implements [api.Nodes].
func (h *Nodes) GetNode(ctx context.Context, name string) (api.NodeDetails, error) {
	v, err := h.Reader.ViewWithNode(ctx, "looking for node "+name, name)
	if err != nil {
		return api.NodeDetails{}, err
	}
	n, _ := v.Node(name)
	d := api.NodeDetails{
		Node: h.node(n, v.Allocations()[name], h.nodeStates()), Draining: h.Drainer.Running(name),
		CPUFlags: slices.Clone(n.CPUFlags), PodList: []api.NodePod{}, Drained: []string{}, Moves: []api.Migration{},
	}
	for _, p := range v.Pods() {
		if p.Node == name {
			d.PodList = append(d.PodList, api.NodePod{
				Name: p.Name, Phase: h.Pods.Describe(p).Phase, Requested: api.Resources{CPUMilli: p.Needs.CPU, MemoryBytes: p.Needs.Memory},
				Pinned: p.Needs.Pinned,
			})
		} else if p.DrainedFrom == name {
			d.Drained = append(d.Drained, p.Name)
		}
	}
	for _, m := range v.OpenMigrations() {
		if m.Source == name || m.Target == name {
			d.Moves = append(d.Moves, h.Migrations.DescribeMove(m))
		}
	}
	return d, nil
}

// LabelNode implements [api.Nodes].
func (h *Nodes) LabelNode(ctx context.Context, name string, c api.LabelChange) (api.Node, error) {
	what := "labelling node " + name
	if _, err := h.Reader.ViewWithNode(ctx, what, name); err != nil {
		return api.Node{}, err
	}
	return h.change(ctx, what, name, state.LabelNode{Name: name, Set: c.Set, Remove: c.Remove, Overwrite: c.Overwrite})
}

// CordonNode implements [api.Nodes].
func (h *Nodes) CordonNode(ctx context.Context, name string, cordoned bool) (api.Node, error) {
	what := "cordoning node " + name
	if !cordoned {
		what = "uncordoning node " + name
	}
	if _, err := h.Reader.ViewWithNode(ctx, what, name); err != nil {
		return api.Node{}, err
	}
	return h.change(ctx, what, name, state.CordonNode{Name: name, Cordoned: cordoned})
}

// change commits a change to a node, and returns the node once the change is applied here.
func (h *Nodes) change(ctx context.Context, what, name string, c state.Command) (api.Node, error) {
	if err := h.Proposer.Change(ctx, what, c); err != nil {
		return api.Node{}, err
	}
	v := h.Quorum.View()
	n, _ := v.Node(name)
	return h.node(n, v.Allocations()[name], h.nodeStates()), nil
}

// Explain implements [api.Nodes].
func (h *Nodes) Explain(ctx context.Context, name string, manifest []byte, to string) (api.Explanation, error) {
	if len(manifest) == 0 {
		p, err := h.Reader.Pod(ctx, name)
		if err != nil {
			return api.Explanation{}, err
		}
		return h.explain(ctx, p, state.Request{Pod: &p, To: to, Fresh: p.Stopped})
	}
	m, err := podapi.ParseManifest(manifest)
	if err != nil {
		return api.Explanation{}, err
	}
	if to == "" {
		to = m.NodeName()
	}
	if manifest, err = m.MarshalJSON(); err != nil {
		return api.Explanation{}, err
	}
	r := state.Request{Needs: m.Needs(), Manifest: manifest, To: to, NoImage: h.Pods.Unfit(ctx, h.State.View(), m, to)}
	return h.explain(ctx, state.Pod{Name: m.Name()}, r)
}

func (h *Nodes) explain(ctx context.Context, p state.Pod, r state.Request) (api.Explanation, error) {
	what := "explaining where pod " + p.Name + " may run"
	v, err := h.Reader.View(ctx, what)
	if err != nil {
		return api.Explanation{}, err
	}
	r.Ready, r.Measured = h.Measurer.ForArrivals(h.Readiness()), h.Measurer.Fresh(ctx)
	d := state.Schedule(v, r)
	if len(d.Nodes) == 0 {
		return api.Explanation{}, cluster.Unschedulable(what, v, r, d)
	}
	x := cluster.Explanation(p, d)
	x.Lost = h.Pods.OutageReason(p)
	return x, nil
}
