package authz

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

// A scope checks a call against a user's role, namespaces and sites. Its methods return the reason for a refusal.
type scope struct {
	view state.View
	user state.User
	call Call
}

// typed adapts a check that needs the fields of its request.
func typed[R proto.Message](check func(scope, R) error) func(scope) error {
	return func(s scope) error {
		req, ok := s.call.Message.(R)
		if !ok {
			return api.Errorf(api.Internal, "", "the rule for %T was given a %T", req, s.call.Message)
		}
		return check(s, req)
	}
}

func (s scope) limited() bool { return len(s.user.Namespaces)+len(s.user.Sites) > 0 }

func (s scope) hasRole(role state.UserRole) error {
	order := []state.UserRole{state.RoleViewer, state.RoleOperator, state.RoleAdmin}
	if slices.Index(order, s.user.Role) < slices.Index(order, role) {
		return fmt.Errorf("this needs the role %s, and user %s has the role %s", role, s.user.Name, s.user.Role)
	}
	return nil
}

func (s scope) within(kind string, allowed []string, name string) error {
	if len(allowed) > 0 && !slices.Contains(allowed, name) {
		return fmt.Errorf("user %s is limited to the %s %s", s.user.Name, kind, strings.Join(allowed, ", "))
	}
	return nil
}

// namespace and site take "" for all of them.
func (s scope) namespace(name string) error { return s.within("namespaces", s.user.Namespaces, name) }
func (s scope) site(name string) error      { return s.within("sites", s.user.Sites, name) }

// place checks a node or else a site, as the scheduler reads the name.
func (s scope) place(name string) error {
	if n, ok := s.view.Node(name); ok {
		name = n.Site
	}
	return s.site(name)
}

// namespaceIn returns the namespace in a mesh name, for what has no manifest that says it.
func namespaceIn(name string) string {
	if _, namespace, ok := strings.CutLast(name, "."); ok {
		return namespace
	}
	return state.DefaultNamespace
}

// podNamespace checks the namespace of a pod, which need not exist any more.
func (s scope) podNamespace(name string) error {
	p, ok := s.view.Pod(name)
	switch {
	case p.Kubernetes != nil:
		return s.namespace("") // a cluster's namespaces are not the mesh's
	case ok && strings.Contains(name, "."): // a name in the default namespace may have dots too
		w, err := readWorkload(state.ObjectPod, p.Manifest)
		return cmp.Or(err, s.namespace(w.Namespace))
	}
	if o, ok := s.view.ObjectNamed(state.ObjectPod, name); ok {
		return s.namespace(o.Namespace)
	}
	return s.namespace(namespaceIn(name))
}

// pod checks a pod that runs or waits for a node. A missing pod is an error, or one could appear between the check and the handler.
func (s scope) pod(name string) error {
	if err := s.podNamespace(name); err != nil {
		return err
	}
	if p, ok := s.view.Pod(name); ok {
		return s.place(p.Node)
	}
	if o, ok := s.view.ObjectNamed(state.ObjectPod, name); ok {
		w, err := readWorkload(o.Kind, o.Manifest)
		return cmp.Or(err, s.staysInSites(w))
	}
	return api.Errorf(api.NotFound, "", "there is no pod %.253q", name).WithCure("drover pod ls shows the pods")
}

// enter checks a pod whose processes or files the user would control.
func (s scope) enter(name string) error {
	if err := s.pod(name); err != nil {
		return err
	}
	p, ok := s.view.Pod(name)
	if !ok {
		return api.Errorf(api.FailedPrecondition, "", "pod %s has not started", name).WithCure("drover pod get " + name + " says why")
	}
	w, err := readWorkload(state.ObjectPod, p.Manifest)
	return cmp.Or(err, w.confined())
}

func (s scope) savedCopy(name string) error {
	if c, ok := s.view.Copy(name); ok {
		return s.seesCopy(c.Pod, c.Node)
	}
	return cmp.Or(s.namespace(""), s.place("")) // the handler may find it in a newer view
}

func managesCopy(s scope) error { return s.savedCopy(s.call.field("name")) }

func recoversCopy(s scope) error { return cmp.Or(managesCopy(s), s.volume(s.call.field("volume"))) }

// readsVolume needs the right to all sites for a volume that is missing: the handler may find it in a newer view.
func readsVolume(s scope) error {
	volume, _ := s.view.Volume(s.call.field("name"))
	return cmp.Or(seesVolume(s), s.place(volume.Node))
}

func importsVolume(s scope) error { return cmp.Or(seesVolume(s), s.place(s.call.node())) }

func (s scope) volume(name string) error {
	if err := s.namespace(namespaceIn(name)); err != nil {
		return err
	}
	if volume, ok := s.view.Volume(name); ok {
		return s.place(volume.Node)
	}
	return nil
}

// seesMove lets a user see the moves that come from or go to their sites.
func (s scope) seesMove(pod, from, to string) error {
	if s.place(from) == nil {
		return s.podNamespace(pod)
	}
	return cmp.Or(s.podNamespace(pod), s.place(to))
}

// anywhere is for what belongs to no namespace or site.
func anywhere(scope) error { return nil }

// filtered is for lists, from which [Filter] removes what the user may not see.
func filtered(scope) error { return nil }

func wholeMesh(s scope) error  { return cmp.Or(s.namespace(""), s.site("")) }
func seesPod(s scope) error    { return s.pod(s.call.pod()) }
func entersPod(s scope) error  { return s.enter(s.call.pod()) }
func seesVolume(s scope) error { return s.volume(s.call.field("name")) }

func seesPodIfNamed(s scope) error {
	if s.call.pod() == "" {
		return nil
	}
	return seesPod(s)
}

// managesNode is for what affects a node's pods of all namespaces.
func managesNode(s scope) error {
	return cmp.Or(s.namespace(""), s.place(cmp.Or(s.call.field("name"), s.call.node())))
}

func (s scope) drain(req *droverv1.DrainRequest) error {
	if err := managesNode(s); err != nil {
		return err
	}
	if err := s.place(req.GetTo()); err != nil {
		return fmt.Errorf("%w: name one of them with --to", err)
	}
	return nil
}

func (s scope) undrain(req *droverv1.UndrainRequest) error {
	err := managesNode(s)
	for _, p := range s.view.Pods() {
		if req.GetReturnPods() && p.DrainedFrom == req.GetNode() {
			err = cmp.Or(err, s.place(p.Node))
		}
	}
	return err
}

func managesSite(s scope) error { return cmp.Or(s.namespace(""), s.site(s.call.field("site"))) }

func (s scope) drainSite(req *droverv1.SiteDrainRequest) error {
	if err := s.place(req.GetTo()); err != nil {
		return cmp.Or(managesSite(s), fmt.Errorf("%w: name one of them with --to", err))
	}
	return managesSite(s)
}

func (s scope) undrainSite(req *droverv1.SiteDrainRequest) error {
	err := managesSite(s)
	for _, p := range s.view.Pods() {
		if home, ok := s.view.Node(p.DrainedFrom); ok && req.GetReturnPods() && home.Site == req.GetSite() {
			err = cmp.Or(err, s.place(p.Node))
		}
	}
	return err
}

func (s scope) replicate(req *droverv1.ReplicatePodRequest) error {
	if req.GetStandby() == nil {
		return seesPod(s)
	}
	return cmp.Or(seesPod(s), s.place(req.GetStandby().GetTo()))
}

func (s scope) migrate(req *droverv1.MigrateRequest) error {
	if req.GetFollow() {
		return s.openMoves(req.GetPod(), s.seesMove)
	}
	if req.GetGroup() != "" { // such a move skips the scheduler, and can abort the moves of other pods
		return errors.New("only agents add a move to a group")
	}
	return cmp.Or(s.hasRole(state.RoleOperator), seesPod(s), s.place(req.GetTo()))
}

func (s scope) cancelMove(req *droverv1.CancelRequest) error {
	return s.openMoves(req.GetName(), func(pod, from, to string) error { return cmp.Or(s.podNamespace(pod), s.place(from), s.place(to)) })
}

// openMoves checks the moves with that ID or pod name, or the pod if none is committed yet.
func (s scope) openMoves(name string, check func(pod, from, to string) error) (err error) {
	found := false
	for _, m := range s.view.OpenMigrations() {
		if m.ID == name || m.Pod == name {
			found, err = true, cmp.Or(err, check(m.Pod, m.Source, m.Target))
		}
	}
	if !found {
		return s.pod(name)
	}
	return err
}

func (s scope) getMove(req *droverv1.GetMigrationRequest) error {
	if m, ok := s.view.Migration(req.GetId()); ok {
		return s.seesMove(m.Pod, m.Source, m.Target)
	}
	if s.limited() {
		return api.Errorf(api.NotFound, "", "there is no migration %.64q", req.GetId())
	}
	return nil
}

// createCheckpoint refuses the name of another pod's checkpoint, whose users could no longer restore it.
func (s scope) createCheckpoint(req *droverv1.CreateCheckpointRequest) error {
	if err := entersPod(s); err != nil || req.GetName() == "" {
		return err
	}
	copies, _ := s.call.Facts.Checkpoints(req.GetName()) // it fails if there is none
	if slices.ContainsFunc(copies, func(c api.Checkpoint) bool { return c.Pod != req.GetPod() }) {
		return fmt.Errorf("a checkpoint of another pod is named %s: choose another name", req.GetName())
	}
	return nil
}

// ownsCheckpoint checks every copy of a checkpoint, since the handler may pick any.
func ownsCheckpoint(s scope) error {
	copies, err := s.call.Facts.Checkpoints(s.call.field("name"))
	req, restores := s.call.Message.(*droverv1.RestoreCheckpointRequest)
	for _, c := range copies {
		err = cmp.Or(err, s.podNamespace(c.Pod), s.place(c.Node))
		if !restores || err != nil {
			continue
		}
		if _, ok := s.view.Pod(c.Pod); !ok {
			return fmt.Errorf("pod %s was removed, and only an admin may recreate it from the manifest in a checkpoint", c.Pod)
		}
		err = cmp.Or(s.enter(c.Pod), s.place(cmp.Or(req.GetNode(), c.Node)))
	}
	return err
}
