package objects

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/state"
)

// Workloads implements the API's service of that name.
type Workloads struct{ Objects *Service }

// updatable returns the workload that ref names, if it can be updated.
func updatable(v state.View, what string, ref *droverv1.ObjectRef) (state.Object, error) {
	if !state.ObjectKind(ref.GetKind()).HasRevisions() {
		return state.Object{}, api.Errorf(api.InvalidArgument, what, "only a Deployment, a StatefulSet or a DaemonSet has rollouts")
	}
	o, ok := find(v, ref)
	if !ok {
		return o, notFound(ref)
	}
	return o, nil
}

// ListRevisions returns a workload's templates.
func (w Workloads) ListRevisions(ctx context.Context, req *droverv1.ListRevisionsRequest) (*droverv1.ListRevisionsResponse, error) {
	what := "listing the revisions of " + req.GetObject().GetName()
	v, err := w.Objects.Reader.View(ctx, what)
	if err != nil {
		return nil, err
	}
	if err := requireLevel(v, state.LevelOperations, what); err != nil {
		return nil, err
	}
	o, err := updatable(v, what, req.GetObject())
	if err != nil {
		return nil, err
	}
	resp, earlier := &droverv1.ListRevisionsResponse{Object: refOf(o.Key())}, v.Revisions(o.Key())
	for _, stored := range append(earlier, o) {
		doc, err := decode(stored.Manifest)
		if err != nil {
			return nil, err
		}
		r := &droverv1.Revision{Number: currentRevision(earlier)}
		if stored.Kind == state.ObjectRevision {
			r.Number = state.RevisionNumber(stored.Key())
		}
		r.ChangeCause, _ = doc.child("metadata.annotations")[changeCause].(string)
		if r.Template, err = json.Marshal(doc.at(templatePath)); err != nil {
			return nil, err
		}
		resp.Revisions = append(resp.Revisions, r)
	}
	return resp, nil
}

// UndoRollout brings back an earlier template, with the cause of its change.
func (w Workloads) UndoRollout(ctx context.Context, req *droverv1.UndoRolloutRequest) (*droverv1.RolloutResponse, error) {
	what := "rolling back " + req.GetObject().GetName()
	resp, err := w.update(ctx, what, req.GetObject(), api.ObjectRolledBack, func(v state.View, o state.Object, doc document) error {
		stored, ok := v.Object(state.RevisionKey(o, req.GetRevision()))
		if !ok {
			return api.Errorf(api.NotFound, what, "there is no earlier revision %d", req.GetRevision()).WithCure("see drover rollout history")
		}
		revision, err := decode(stored.Manifest)
		doc.child("spec")["template"] = revision.at(templatePath)
		delete(doc.child("metadata.annotations"), changeCause)
		if cause := revision.child("metadata.annotations")[changeCause]; cause != nil {
			doc.make("metadata.annotations")[changeCause] = cause
		}
		return err
	})
	if err == nil {
		w.Objects.record(ctx, "RolledBack", fmt.Sprint(" to revision ", req.GetRevision()), resp.GetChange())
	}
	return resp, err
}

// RestartRollout changes an annotation of the template, as kubectl does.
func (w Workloads) RestartRollout(ctx context.Context, req *droverv1.RestartRolloutRequest) (*droverv1.RolloutResponse, error) {
	resp, err := w.update(ctx, "restarting "+req.GetObject().GetName(), req.GetObject(), api.ObjectRestarted, func(_ state.View, _ state.Object, doc document) error {
		doc.make(templateAnnotations)[restartedAt] = time.Now().UTC().Format(time.RFC3339Nano)
		return nil
	})
	if err == nil {
		w.Objects.record(ctx, "Restarted", "", resp.GetChange())
	}
	return resp, err
}

// update edits a stored workload, and applies the result with all of apply's checks. It fails if the workload changes meanwhile.
func (w Workloads) update(ctx context.Context, what string, ref *droverv1.ObjectRef, action string, edit func(state.View, state.Object, document) error) (*droverv1.RolloutResponse, error) {
	v, err := w.Objects.current(ctx, what)
	if err != nil {
		return nil, err
	}
	o, err := updatable(v, what, ref)
	if err != nil {
		return nil, err
	}
	doc, err := decode(o.Manifest)
	if err != nil {
		return nil, err
	}
	if paused, _ := doc.at("spec.paused").(bool); paused {
		return nil, api.Errorf(api.FailedPrecondition, what, "it is paused").WithCure("apply it without spec.paused first")
	}
	if err := edit(v, o, doc); err != nil {
		return nil, err
	}
	data, err := json.Marshal(doc)
	if err != nil {
		return nil, err
	}
	set, err := manifest.ParseAt([]manifest.File{{Name: strings.ToLower(o.Key().String()), Data: data}}, o.Namespace, v.FeatureLevel())
	if err != nil {
		return nil, manifest.APIError(err)
	}
	p := plan{start: v, view: v, undoes: true}
	if err := p.add(set.Objects[0]); err != nil {
		return nil, err
	}
	if err := p.check(what, set.Objects); err != nil {
		return nil, err
	}
	resp := &droverv1.RolloutResponse{Change: &droverv1.ObjectChange{Object: refOf(o.Key()), Action: action}}
	if partition, _ := doc.at("spec.updateStrategy.rollingUpdate.partition").(int64); partition > 0 || doc.at("spec.updateStrategy.type") == "OnDelete" {
		resp.Notices = []string{o.Key().String() + ": the pods that its updateStrategy exempts keep running, until you delete them"}
	}
	return resp, w.Objects.commit(ctx, what, p.command())
}
