package group

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

// Limits on the search for targets, which is bin packing.
const (
	maxRepairs     = 8
	maxAssignments = 4096
)

// Place chooses targets within r.To so that every pod's rules hold once all have moved. Pods that are there already keep their
// nodes. It ignores r.Pod.
func Place(v state.View, pods []state.Pod, r state.Request) ([]Member, error) {
	var leaving []state.Pod
	_, toNode := v.Node(r.To)
	for _, p := range pods {
		if here, _ := v.Node(p.Node); p.Node != r.To && (toNode || here.Site != r.To) {
			leaving = append(leaving, p)
		}
	}
	if len(leaving) == 0 {
		return nil, api.Errorf(api.FailedPrecondition, "moving the group to "+r.To, "all its pods are there already")
	}
	return placeSome(v, pods, leaving, r)
}

// placeSome finds other nodes for those of the pods that are leaving. It reorders leaving.
func placeSome(v state.View, pods, leaving []state.Pod, r state.Request) ([]Member, error) {
	s := search{view: v, request: r, pods: leaving, targets: map[string]string{}}
	maps.Copy(s.targets, r.Planned)
	slices.SortStableFunc(s.pods, func(a, b state.Pod) int { // largest first
		return cmp.Or(cmp.Compare(b.Needs.Memory, a.Needs.Memory), cmp.Compare(b.Needs.CPU, a.Needs.CPU))
	})
	if err := s.solve(); err != nil {
		return nil, err
	}
	s.improve()
	members := make([]Member, len(pods))
	for i, p := range pods {
		members[i] = Member{Pod: p, Target: cmp.Or(s.targets[p.UID], p.Node)}
	}
	return members, nil
}

// A search only judges complete assignments. Pods that require each other fit nowhere when they are placed one by one.
type search struct {
	view    state.View
	request state.Request
	pods    []state.Pod
	targets map[string]string // by UID
}

func (s search) requestFor(p state.Pod, to string) state.Request {
	r := s.request
	r.Pod, r.To, r.Planned = &p, to, s.targets
	return r
}

func (s search) schedule(p state.Pod, to string) state.Decision {
	return state.Schedule(s.view, s.requestFor(p, to))
}

func (s search) unfit(p state.Pod) bool { return s.schedule(p, s.targets[p.UID]).Node == "" }

func (s search) valid() bool { return !slices.ContainsFunc(s.pods, s.unfit) }

// solve starts with all pods on one node, and moves away those that don't fit.
func (s search) solve() error {
	nodes := s.schedule(s.pods[0], s.request.To).Nodes
	if len(nodes) == 0 {
		return s.refusal(s.pods[0])
	}
	var refusal error
	for i, start := range nodes {
		for _, p := range s.pods {
			s.targets[p.UID] = start.Node
		}
		if i < maxRepairs {
			s.repair()
		}
		stuck := slices.IndexFunc(s.pods, s.unfit)
		if stuck < 0 {
			return nil
		}
		if refusal == nil {
			refusal = s.refusal(s.pods[stuck])
		}
	}
	if s.enumerate(nodes) {
		return nil
	}
	return refusal
}

func (s search) repair() {
	for _, p := range slices.Concat(s.pods, s.pods) { // twice, because a pod may have to follow a later one
		if s.unfit(p) {
			s.targets[p.UID] = cmp.Or(s.schedule(p, s.request.To).Node, s.targets[p.UID])
		}
	}
}

// enumerate tries assignments in turn. It finds those in which several pods must leave the first node together.
func (s search) enumerate(nodes []state.Fit) bool {
	for n := range maxAssignments {
		for _, p := range s.pods { // the digits of n
			s.targets[p.UID], n = nodes[n%len(nodes)].Node, n/len(nodes)
		}
		if n > 0 || s.valid() {
			return n == 0
		}
	}
	return false
}

// improve gives each pod the node that the scheduler prefers, unless that breaks a rule of another.
func (s search) improve() {
	for _, p := range s.pods {
		before := s.targets[p.UID]
		if s.targets[p.UID] = cmp.Or(s.schedule(p, s.request.To).Node, before); s.targets[p.UID] != before && !s.valid() {
			s.targets[p.UID] = before
		}
	}
}

func (s search) refusal(p state.Pod) error {
	to := s.request.To
	return cluster.Unschedulable(fmt.Sprintf("moving %s to %s with its group", p.Name, to), s.view, s.requestFor(p, to), s.schedule(p, to))
}
