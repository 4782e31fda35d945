package authz

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/state"
)

// maxOwnProblems limits the problems in the status of a user with limits.
const maxOwnProblems = 20

// Filter removes from a response what lies outside a user's namespaces and sites.
func Filter(v state.View, u state.User, response proto.Message) {
	s := scope{view: v, user: u}
	if !s.limited() {
		return
	}
	move := func(m *droverv1.Migration) error { return s.seesMove(m.GetPod(), m.GetFrom(), m.GetTo()) }
	switch r := response.(type) {
	case *droverv1.StatusResponse:
		r.Migrations, r.Problems = visible(r.GetMigrations(), move), nil // problems name any pod
		r.Copies, r.Unhealthy = visible(r.GetCopies(), s.savedCopy), visible(r.GetUnhealthy(), s.seesUnhealthy)
		for _, u := range r.GetUnhealthy()[:min(len(r.GetUnhealthy()), maxOwnProblems)] {
			r.Problems = append(r.Problems, u.GetMessage())
		}
		if s.pod(r.GetDrill().GetPod()) != nil {
			r.Drill = nil
		}
	case *droverv1.GetNodeResponse:
		r.Pods = visible(r.GetPods(), func(p *droverv1.NodePod) error { return s.pod(p.GetName()) })
		r.Drained, r.Moves = visible(r.GetDrained(), s.pod), visible(r.GetMoves(), move)
	case *droverv1.ListPodsResponse:
		r.Pods = visible(r.GetPods(), func(p *droverv1.Pod) error { return s.pod(p.GetName()) })
	case *droverv1.SelectPodsResponse:
		r.Pods = visible(r.GetPods(), s.pod)
	case *droverv1.FindPodsResponse:
		r.Pods = visible(r.GetPods(), func(p *droverv1.FoundPod) error { return s.pod(p.GetName()) })
	case *droverv1.TopPodsResponse:
		r.Pods = visible(r.GetPods(), func(p *droverv1.PodUsage) error { return s.pod(p.GetName()) })
	case *droverv1.GetTopologyResponse:
		r.Pods = visible(r.GetPods(), func(p *droverv1.MeasuredPod) error { return s.pod(p.GetName()) })
		r.Traffic = visible(r.GetTraffic(), func(t *droverv1.PodTraffic) error {
			return cmp.Or(s.pod(t.GetPod()), s.pod(cmp.Or(t.GetPeer(), t.GetPod())))
		})
	case *droverv1.ListObjectsResponse:
		r.Objects = visible(r.GetObjects(), s.seesObject)
	case *droverv1.ListMigrationsResponse:
		r.Migrations = visible(r.GetMigrations(), move)
	case *droverv1.ListMovesResponse:
		r.Moves = visible(r.GetMoves(), func(m *droverv1.FinishedMove) error { return s.seesMove(m.GetPod(), m.GetFrom(), m.GetTo()) })
	case *droverv1.ListEventsResponse:
		r.Events = visible(r.GetEvents(), s.seesEvent)
	case *droverv1.WatchEventsResponse:
		r.Events = visible(r.GetEvents(), s.seesEvent)
	case *droverv1.ListCheckpointsResponse:
		r.Checkpoints = visible(r.GetCheckpoints(), func(c *droverv1.Checkpoint) error { return s.seesCopy(c.GetPod(), c.GetNode()) })
	case *droverv1.ListKeptResponse:
		r.Pods = visible(r.GetPods(), func(k *droverv1.KeptPod) error { return s.seesCopy(k.GetPod(), k.GetNode()) })
	case *droverv1.ListCopiesResponse:
		r.Copies = visible(r.GetCopies(), func(c *droverv1.SavedCopy) error { return s.seesCopy(c.GetPod(), c.GetNode()) })
	case *droverv1.ListVolumesResponse:
		r.Volumes = visible(r.GetVolumes(), func(volume *droverv1.Volume) error { return s.volume(volume.GetName()) })
	}
}

// visible returns a new slice, because a handler may share its own between callers.
func visible[T any](all []T, check func(T) error) []T {
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return check(item) != nil })
}

func (s scope) seesCopy(pod, node string) error { return cmp.Or(s.podNamespace(pod), s.place(node)) }

func (s scope) seesEvent(e *droverv1.Event) error {
	if e.GetKind() == events.KindPod {
		return s.seesMove(e.GetName(), e.GetNode(), e.GetOtherNode())
	}
	if e.GetKind() != events.KindNode {
		return s.namespace(resource.NamespaceOfEvent(e))
	}
	return cmp.Or(s.namespace(""), s.place(e.GetName())) // a node's events name pods of any namespace
}

func (s scope) seesUnhealthy(u *droverv1.UnhealthyObject) error {
	return s.seesObject(&droverv1.StoredObject{Object: &droverv1.ObjectRef{Kind: u.GetKind(), Namespace: u.GetNamespace(), Name: u.GetName()}})
}

func (s scope) seesObject(o *droverv1.StoredObject) error {
	ref := o.GetObject()
	if state.ObjectKind(ref.GetKind()) == state.ObjectPod {
		return s.pod(state.QualifiedName(ref.GetNamespace(), ref.GetName()))
	}
	return s.namespace(ref.GetNamespace())
}
