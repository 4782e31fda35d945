// Package objects serves the API for applied manifests and the network settings. It only changes the state; other packages act on it.
package objects

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/workloads/budget"
	"github.com/drover-mesh/drover/state"
)

// Service implements [api.Objects] and [api.Networks].
type Service struct {
	State     cluster.State
	Proposer  *cluster.Proposer
	Reader    *cluster.Reader
	Readiness func() cluster.Readiness
	// Seal encrypts the values in a Secret's manifest. The same values must give the same result.
	Seal func(ctx context.Context, manifest []byte) ([]byte, error)
	// Lost says whose pods are no endpoints. Unlike Readiness, it allows for the restart of an agent.
	Lost   func(node string) bool
	Events *events.Log

	catalog catalog.Cache
}

// current returns a view that has every earlier change. It fails if the mesh can't store objects.
func (s *Service) current(ctx context.Context, what string) (state.View, error) {
	if err := s.Proposer.Sync(ctx, what); err != nil {
		return state.View{}, err
	}
	v := s.State.View()
	return v, requireLevel(v, state.LevelObjects, what)
}

func requireLevel(v state.View, level state.FeatureLevel, what string) error {
	if r := v.Require(level, "this command"); !r.OK {
		return api.Errorf(api.FailedPrecondition, what, "%s", r.Reason).WithCure(r.Cure)
	}
	return nil
}

// commit proposes a change. Only one that is too large for a single command can be committed in part.
func (s *Service) commit(ctx context.Context, what string, change state.ChangeObjects) error {
	for i, batch := range change.Batches() {
		if err := s.Proposer.Commit(ctx, what, batch); err != nil && i > 0 {
			return api.AsError(err).WithCure("some objects were changed: run the command again to change the rest")
		} else if err != nil {
			return err
		}
	}
	return nil
}

func refOf(key state.ObjectKey) *droverv1.ObjectRef {
	return &droverv1.ObjectRef{Kind: string(key.Kind), Namespace: key.Namespace, Name: key.Name}
}

// find returns the object that ref names.
func find(v state.View, ref *droverv1.ObjectRef) (state.Object, bool) {
	kind := state.ObjectKind(ref.GetKind())
	if kind == state.ObjectNamespace {
		return v.Object(state.NamespaceKey(ref.GetName()))
	}
	return v.FindObject(kind, ref.GetNamespace(), ref.GetName())
}

func notFound(ref *droverv1.ObjectRef) error {
	if ref.GetKind() == string(state.ObjectNamespace) {
		return api.Errorf(api.NotFound, "", "no Namespace %q was applied", ref.GetName()).WithCure("a namespace needs an object only to have labels")
	}
	return api.Errorf(api.NotFound, "", "there is no %s %q in namespace %s", ref.GetKind(), ref.GetName(), cmp.Or(ref.GetNamespace(), state.DefaultNamespace)).
		WithCure("see drover get " + strings.ToLower(ref.GetKind()))
}

// DeleteObjects implements [api.Objects].
func (s *Service) DeleteObjects(ctx context.Context, req *droverv1.DeleteObjectsRequest) (*droverv1.DeleteObjectsResponse, error) {
	const what = "deleting objects"
	v, err := s.current(ctx, what)
	if err != nil {
		return nil, err
	}
	resp := &droverv1.DeleteObjectsResponse{}
	var found []state.Object
	for _, ref := range req.GetObjects() {
		change := &droverv1.ObjectChange{Object: ref, Action: api.ObjectNotFound}
		if o, ok := find(v, ref); ok && authz.Skips(ctx, v, o.Key()) == nil {
			change.Object, change.Action, found = refOf(o.Key()), api.ObjectDeleted, append(found, o)
		}
		resp.Changes = append(resp.Changes, change)
	}
	return resp, s.delete(ctx, what, found...)
}

func (s *Service) delete(ctx context.Context, what string, objects ...state.Object) error {
	var change state.ChangeObjects
	for _, o := range objects {
		if o.Kind == state.ObjectNamespace && NamespaceInUse(s.State.View(), o.Name) {
			change.Status = append(change.Status, state.StatusChange{Key: o.Key(), UID: o.UID, Status: state.ObjectStatus{Phase: Terminating}})
			continue
		}
		change.Delete = append(change.Delete, state.ObjectRef{Key: o.Key(), UID: o.UID})
	}
	if err := s.commit(ctx, what, change); err != nil {
		return err
	}
	var deleted []*droverv1.ObjectChange
	for _, o := range objects {
		deleted = append(deleted, &droverv1.ObjectChange{Object: refOf(o.Key()), Action: api.ObjectDeleted})
	}
	s.record(ctx, "Deleted", "", deleted...)
	for _, o := range objects {
		if o.Kind != state.ObjectPod {
			continue
		}
		if err := s.awaitRemoval(ctx, o); err != nil {
			return err
		}
	}
	return nil
}

// ListObjects implements [api.Objects].
func (s *Service) ListObjects(ctx context.Context, req *droverv1.ListObjectsRequest) (*droverv1.ListObjectsResponse, error) {
	const what = "listing objects"
	filter := req.GetFilter()
	kind := state.ObjectKind(filter.GetKind())
	if !slices.Contains(state.ObjectKinds(), kind) {
		return nil, api.Errorf(api.InvalidArgument, what, "the kind %.40q is not one of %v", kind, state.ObjectKinds())
	}
	v, err := s.Reader.View(ctx, what)
	if err != nil {
		return nil, err
	}
	var objects []state.Object
	if namespace := filter.GetNamespace(); filter.GetName() == "" {
		objects = slices.DeleteFunc(v.Objects(kind), func(o state.Object) bool { return namespace != "" && o.Namespace != namespace })
	} else if o, ok := find(v, filter); ok {
		objects = append(objects, o)
	} else {
		return nil, notFound(filter)
	}
	var c catalog.Catalog
	if isNetworkKind(kind) {
		c = s.catalog.Live(v, s.Lost)
	}
	resp := &droverv1.ListObjectsResponse{}
	for _, o := range objects {
		out, err := describe(v, c, o, req.GetManifests())
		if err != nil {
			return nil, fmt.Errorf("reading %s: %w", o.Key(), err)
		}
		if kind == state.ObjectBudget {
			b := budget.Of(v, o, s.Readiness())
			out.Status = &droverv1.ObjectStatus{Desired: int64(b.Needed), Ready: int64(len(b.Healthy))}
		}
		resp.Objects = append(resp.Objects, out)
	}
	return resp, nil
}

func describe(v state.View, c catalog.Catalog, o state.Object, withManifest bool) (*droverv1.StoredObject, error) {
	out := &droverv1.StoredObject{Object: refOf(o.Key()), Created: timestamppb.New(o.Created), Status: statusOf(v, o)}
	if o.Owner != (state.ObjectKey{}) {
		out.Owner = refOf(o.Owner)
	}
	switch o.Kind {
	case state.ObjectService:
		var err error
		if out.Service, o.Manifest, err = describeService(v, c, o); err != nil {
			return nil, err
		}
	case state.ObjectNamespace:
		out.Status = &droverv1.ObjectStatus{Phase: cmp.Or(o.Status.Phase, "Active")}
	case state.ObjectCronJob:
		out.Cron, out.Status = describeCronJob(v, o, time.Now())
	case state.ObjectNetworkPolicy:
		out.Policy = describePolicy(v, c, o)
	case state.ObjectConfigMap, state.ObjectSecret:
		doc, err := decode(o.Manifest)
		if err != nil {
			return nil, err
		}
		out.Keys = slices.AppendSeq(slices.Collect(maps.Keys(doc.child("data"))), maps.Keys(doc.child("binaryData")))
		slices.Sort(out.Keys)
		if o.Kind == state.ObjectSecret {
			maskSecrets(nil, doc)
			if o.Manifest, err = json.Marshal(doc); err != nil {
				return nil, err
			}
		}
	default:
	}
	if withManifest {
		out.Manifest = o.Manifest
	}
	return out, nil
}

// statusOf returns the status of a pod or workload. It never reports the outcome of an earlier generation.
func statusOf(v state.View, o state.Object) *droverv1.ObjectStatus {
	s := o.Status
	switch o.Kind {
	case state.ObjectPod:
		s = podStatus(v, o)
	case state.ObjectDeployment, state.ObjectStatefulSet, state.ObjectDaemonSet, state.ObjectJob, state.ObjectCronJob:
		if s.ObservedGeneration != o.Generation {
			s = state.ObjectStatus{Phase: "Progressing"}
		}
	default:
		return nil
	}
	return &droverv1.ObjectStatus{
		Phase: s.Phase, Reason: s.Reason, Desired: int64(s.Desired), Ready: int64(s.Ready), Updated: int64(s.Updated),
		Succeeded: int64(s.Succeeded), Failed: int64(s.Failed),
	}
}
