package objects

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/authz"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/state"
)

// ApplyObjects implements [api.Objects].
func (s *Service) ApplyObjects(ctx context.Context, req *droverv1.ApplyObjectsRequest) (*droverv1.ApplyObjectsResponse, error) {
	const what = "applying the manifests"
	var files []manifest.File
	for _, f := range req.GetFiles() {
		files = append(files, manifest.File{Name: f.GetName(), Data: f.GetData()})
	}
	options := manifest.Options{Namespace: req.GetNamespace(), SkipUnsupported: req.GetSkipUnsupported()}
	set, err := options.Parse(files, state.MaxFeatureLevel)
	if err != nil {
		return nil, manifest.APIError(err)
	}
	v, err := s.current(ctx, what)
	if err != nil {
		return nil, err
	}
	if v.FeatureLevel() < state.MaxFeatureLevel { // mistakes are reported first, because that needs no quorum
		if set, err = options.Parse(files, v.FeatureLevel()); err != nil {
			return nil, manifest.APIError(err)
		}
	}
	p := plan{start: v, view: v, withDiffs: req.GetDryRun()}
	for _, in := range set.Objects {
		if err := authz.Skips(ctx, v, keyOf(in)); err != nil {
			set.Notices = append(set.Notices, fmt.Sprintf("ignored: %s %s (%v)", in.Kind, in.Name, err))
			continue
		}
		if _, exists := v.Object(keyOf(in)); exists && req.GetCreateOnly() {
			return nil, api.Errorf(api.AlreadyExists, what, "%s exists already", keyOf(in))
		}
		if r := v.Require(in.Requires()); !r.OK {
			p.refuse(in, r.Reason+"; "+r.Cure)
			continue
		}
		if state.ObjectKind(in.Kind) == state.ObjectSecret {
			if in.JSON, err = s.Seal(ctx, in.JSON); err != nil {
				return nil, err
			}
		}
		if err := cmp.Or(p.add(in), ctx.Err()); err != nil {
			return nil, err
		}
	}
	if err := p.check(what, set.Objects); err != nil {
		return nil, err
	}
	resp := &droverv1.ApplyObjectsResponse{Changes: p.changes, Notices: append(set.Notices, p.staleValues()...)}
	for _, in := range set.Objects {
		if why := pending(p.view, keyOf(in)); why != "" {
			resp.Notices = append(resp.Notices, keyOf(in).String()+": "+why)
		}
	}
	if req.GetDryRun() {
		return resp, nil
	}
	if err := s.commit(ctx, what, p.command()); err != nil {
		return resp, err
	}
	s.record(ctx, "Applied", "", p.changes...)
	return resp, nil
}

// A plan collects what an input would change, and what speaks against it.
type plan struct {
	start     state.View
	view      state.View // with the changes so far
	withDiffs bool
	undoes    bool // the input has an earlier template, which must come back exactly
	put       []state.Object
	revived   []state.ObjectRef   // terminating Namespaces that are made again
	history   state.ChangeObjects // of revisions
	changes   []*droverv1.ObjectChange
	conflicts []api.Violation
}

// check returns an error if anything speaks against the input.
func (p *plan) check(what string, input []manifest.Object) error {
	if p.checkHostPorts(input); len(p.conflicts) > 0 {
		return &api.Error{Code: api.FailedPrecondition, What: what, Why: "the mesh refuses them", Violations: p.conflicts, Cure: "nothing was changed"}
	}
	return nil
}

func (p *plan) command() state.ChangeObjects {
	// If this takes several commands, no pod may start with the old version of a ConfigMap that a later command updates.
	order, put := state.ObjectKinds(), slices.Concat(p.put, p.history.Put)
	slices.SortStableFunc(put, func(a, b state.Object) int { return slices.Index(order, a.Kind) - slices.Index(order, b.Kind) })
	return state.ChangeObjects{Delete: slices.Concat(p.revived, p.history.Delete), Put: put}
}

func keyOf(in manifest.Object) state.ObjectKey {
	return state.ObjectKey{Kind: state.ObjectKind(in.Kind), Namespace: in.Namespace, Name: in.Name}
}

func (p *plan) refuse(in manifest.Object, why string) {
	p.conflicts = append(p.conflicts, api.Violation{Field: fmt.Sprintf("%s:%d", in.File, in.Line), Why: why})
}

func (p *plan) add(in manifest.Object) error {
	key := keyOf(in)
	change := &droverv1.ObjectChange{Object: refOf(key), Action: api.ObjectCreated}
	p.changes = append(p.changes, change)
	after, err := decode(in.JSON)
	if err != nil {
		return err
	}
	o, exists := p.view.Object(key)
	if o.Status.Phase == Terminating { // a new UID protects it from the leader's removal
		p.revived, exists = append(p.revived, state.ObjectRef{Key: key, UID: o.UID}), false
		p.view, _ = p.view.Try(state.ChangeObjects{Delete: p.revived}) // a deletion by UID is never refused
	}
	if !exists {
		o = state.Object{Kind: key.Kind, Namespace: key.Namespace, Name: key.Name, UID: strings.ToLower(rand.Text()), Created: time.Now()}
		if placed, ok := p.view.Pod(o.QualifiedName()); ok && o.Kind == state.ObjectPod && !placed.Deleting {
			// The object adopts a pod from pod run, which an older agent may have stored in another form.
			stored, err := manifest.Pod(manifest.File{Name: "pod " + placed.Name, Data: placed.Manifest}, "")
			if o.Manifest = placed.Manifest; err == nil {
				o.Manifest = stored.Objects[0].JSON
			}
		}
	}
	var before document
	if o.Manifest != nil {
		change.Action = api.ObjectConfigured
		if before, err = decode(o.Manifest); err != nil {
			return err
		}
	}
	o.Manifest = in.JSON
	if inherit(before, after, !p.undoes) {
		if o.Manifest, err = json.Marshal(after); err != nil {
			return err
		}
	}
	if reflect.DeepEqual(before, after) {
		change.Action = api.ObjectUnchanged
		if exists {
			return nil
		}
	}
	next, result := p.view.Try(state.ChangeObjects{Put: []state.Object{o}})
	if !result.OK && after.at("spec.loadBalancerIP") != nil { // in one command, it wins over Services that accept any address
		next, result = p.start.Try(state.ChangeObjects{Delete: p.revived, Put: append(slices.Clip(p.put), o)})
	}
	if !result.OK && result.Cure != "" {
		result.Reason += "; " + result.Cure
	}
	if why := cmp.Or(result.Reason, conflict(p.view, o, before, after)); why != "" {
		p.refuse(in, why)
		return nil
	}
	p.view, p.put = next, append(p.put, o)
	if err := p.keepRevision(o, before, after); err != nil {
		return err
	}
	if p.withDiffs {
		change.Diff, err = diff(key, before, after)
	}
	return err
}

// inherit keeps the results of drover scale and, with restarts, of drover rollout restart. It reports whether it has changed after.
func inherit(before, after document, restarts bool) (changed bool) {
	if replicas := before.at("spec.replicas"); replicas != nil && after.at("spec.replicas") == nil {
		after.child("spec")["replicas"], changed = replicas, true
	}
	if at := before.child(templateAnnotations)[restartedAt]; restarts && at != nil && after.child(templateAnnotations)[restartedAt] == nil {
		after.make(templateAnnotations)[restartedAt], changed = at, true
	}
	return changed
}

// conflict returns why an object may not change from before to after, or "".
func conflict(v state.View, o state.Object, before, after document) string {
	if o.Owner != (state.ObjectKey{}) {
		return fmt.Sprintf("%s belongs to %s: change that instead", o.Key(), o.Owner)
	}
	if p, ok := v.Pod(o.QualifiedName()); ok && o.Kind == state.ObjectPod &&
		(p.Kubernetes != nil || cmp.Or(Namespace(p.Name, p.Manifest), state.DefaultNamespace) != o.Namespace) {
		return fmt.Sprintf("a pod of another namespace or cluster is already called %s in the mesh: choose another name", p.Name)
	}
	if fields := changedImmutableFields(o.Kind, before, after); before != nil && len(fields) > 0 {
		return fmt.Sprintf("%s of %s cannot change: delete the %s first", strings.Join(fields, " and "), o.Key(), o.Kind)
	}
	return ""
}

// ScaleObject implements [api.Objects].
func (s *Service) ScaleObject(ctx context.Context, req *droverv1.ScaleObjectRequest) (*droverv1.ScaleObjectResponse, error) {
	ref := req.GetObject()
	what := "scaling " + ref.GetName()
	if kind := state.ObjectKind(ref.GetKind()); kind != state.ObjectDeployment && kind != state.ObjectStatefulSet {
		return nil, api.Errorf(api.InvalidArgument, what, "only a Deployment or a StatefulSet has replicas")
	}
	if n := req.GetReplicas(); n < 0 || n > manifest.MaxReplicas {
		return nil, api.Errorf(api.InvalidArgument, what, "replicas must be from 0 to %d, not %d", manifest.MaxReplicas, n)
	}
	v, err := s.current(ctx, what)
	if err != nil {
		return nil, err
	}
	o, ok := find(v, ref)
	if !ok {
		return nil, notFound(ref)
	}
	doc, err := decode(o.Manifest)
	if err != nil {
		return nil, err
	}
	detail := fmt.Sprintf(" from %v to %d", cmp.Or(doc.at("spec.replicas"), 1), req.GetReplicas())
	doc.child("spec")["replicas"] = req.GetReplicas()
	if o.Manifest, err = json.Marshal(doc); err != nil {
		return nil, err
	}
	resp := &droverv1.ScaleObjectResponse{Change: &droverv1.ObjectChange{Object: refOf(o.Key()), Action: api.ObjectScaled}}
	if err := s.commit(ctx, what, state.ChangeObjects{Put: []state.Object{o}}); err != nil {
		return resp, err
	}
	s.record(ctx, "Scaled", detail, resp.GetChange())
	return resp, nil
}
