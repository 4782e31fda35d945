package authz

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/state"
)

const standbyAnnotation = "drover.dev/standby-to"

func workloadKinds() []state.ObjectKind {
	return []state.ObjectKind{state.ObjectPod, state.ObjectDeployment, state.ObjectStatefulSet, state.ObjectDaemonSet, state.ObjectJob, state.ObjectCronJob}
}

// A workload is a pod, or a template of pods with the name and namespace of its object.
type workload struct {
	corev1.PodTemplateSpec
	claims []string
}

func readWorkload(kind state.ObjectKind, data []byte) (w workload, err error) {
	switch kind {
	case state.ObjectPod:
		err = json.Unmarshal(data, &w.PodTemplateSpec)
	case state.ObjectCronJob:
		var cron batchv1.CronJob
		err = json.Unmarshal(data, &cron)
		w.PodTemplateSpec = cron.Spec.JobTemplate.Spec.Template
		w.Name, w.Namespace = cron.Name, cron.Namespace
	default:
		var set appsv1.StatefulSet // the other kinds have their template in the same place
		err = json.Unmarshal(data, &set)
		w.PodTemplateSpec = set.Spec.Template
		w.Name, w.Namespace = set.Name, set.Namespace
		for _, claim := range set.Spec.VolumeClaimTemplates {
			w.claims = append(w.claims, claim.Name)
		}
	}
	if err != nil {
		return w, fmt.Errorf("the manifest of the %s can't be checked", kind) // the cause may quote it
	}
	w.Namespace = cmp.Or(w.Namespace, state.DefaultNamespace)
	for _, volume := range w.Spec.Volumes {
		if claim := volume.PersistentVolumeClaim; claim != nil {
			w.claims = append(w.claims, claim.ClaimName)
		}
	}
	return w, nil
}

// confined refuses a pod that has power over its node, which on a server is power over the mesh.
func (w workload) confined() error {
	if power := w.power(); power != "" {
		return fmt.Errorf("%s has %s, which is only for admins of the whole mesh", state.QualifiedName(w.Namespace, w.Name), power)
	}
	return nil
}

func (w workload) power() string {
	if slices.ContainsFunc(w.Spec.Volumes, func(v corev1.Volume) bool { return v.HostPath != nil }) {
		return "a hostPath volume"
	}
	profiles := []*corev1.SeccompProfile{cmp.Or(w.Spec.SecurityContext, new(corev1.PodSecurityContext)).SeccompProfile}
	for _, c := range slices.Concat(w.Spec.InitContainers, w.Spec.Containers) {
		security := cmp.Or(c.SecurityContext, new(corev1.SecurityContext))
		profiles = append(profiles, security.SeccompProfile)
		if security.Capabilities != nil && slices.ContainsFunc(security.Capabilities.Add, beyondDefault) {
			return "a capability beyond the default set"
		}
		if slices.ContainsFunc(c.Ports, func(p corev1.ContainerPort) bool { return p.HostPort != 0 }) {
			return "a hostPort" // it could take the SSH port of every node
		}
	}
	for _, p := range profiles {
		if p != nil && p.Type != corev1.SeccompProfileTypeRuntimeDefault {
			return "a seccomp profile other than RuntimeDefault"
		}
	}
	return ""
}

func beyondDefault(c corev1.Capability) bool {
	return !slices.Contains([]string{
		"AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW", "SETFCAP", "SETGID",
		"SETPCAP", "SETUID", "SYS_CHROOT",
	}, strings.TrimPrefix(strings.ToUpper(string(c)), "CAP_"))
}

// staysInSites requires that neither placement nor failover can take a pod out of the user's sites.
func (s scope) staysInSites(w workload) error {
	if err := s.site(w.Spec.NodeSelector[state.LabelSite]); err != nil {
		return fmt.Errorf("%w: %s must name one of them in its nodeSelector, as %s", err, w.Name, state.LabelSite)
	}
	if to, ok := w.Annotations[standbyAnnotation]; ok {
		return s.place(to)
	}
	return nil
}

// workload checks a manifest whose pods the user would control.
func (s scope) workload(kind state.ObjectKind, data []byte) error {
	w, err := readWorkload(kind, data)
	// In the default namespace, the name db.shop would take the place of shop's db.
	alias := namespaceIn(state.QualifiedName(w.Namespace, w.Name))
	err = cmp.Or(err, s.namespace(w.Namespace), s.namespace(alias), w.confined(), s.staysInSites(w))
	for _, claim := range w.claims {
		err = cmp.Or(err, s.volume(state.QualifiedName(w.Namespace, claim)))
	}
	return err
}

func (s scope) run(req *droverv1.RunRequest) error {
	data, err := s.call.Facts.Manifest(req.GetManifest())
	if err != nil {
		return err
	}
	return s.workload(state.ObjectPod, data)
}

func (s scope) apply(req *droverv1.ApplyObjectsRequest) error {
	var files []manifest.File
	for _, f := range req.GetFiles() {
		files = append(files, manifest.File{Name: f.GetName(), Data: f.GetData()})
	}
	set, err := manifest.Options{Namespace: req.GetNamespace(), SkipUnsupported: req.GetSkipUnsupported()}.Parse(files, state.MaxFeatureLevel)
	if err != nil {
		return manifest.APIError(err)
	}
	for _, o := range set.Objects {
		key := state.ObjectKey{Kind: state.ObjectKind(o.Kind), Namespace: o.Namespace, Name: o.Name}
		if skippable(key.Kind) {
			continue
		}
		err := s.object(key, o.JSON)
		if old, ok := s.view.Object(key); ok && err == nil {
			err = s.object(key, old.Manifest)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

func changesObjects(s scope) error {
	mixed := slices.ContainsFunc(s.call.objects(), func(ref *droverv1.ObjectRef) bool { return !skippable(state.ObjectKind(ref.GetKind())) })
	for _, ref := range s.call.objects() {
		key := state.ObjectKey{Kind: state.ObjectKind(ref.GetKind()), Namespace: cmp.Or(ref.GetNamespace(), state.DefaultNamespace), Name: ref.GetName()}
		o, ok := s.view.FindObject(key.Kind, ref.GetNamespace(), key.Name)
		err := s.namespace(cmp.Or(ref.GetNamespace(), namespaceIn(key.Name)))
		if ok {
			err = s.object(o.Key(), o.Manifest)
		}
		if key.Kind == state.ObjectNamespace {
			err = s.skips(key)
		}
		if err != nil && !(mixed && skippable(key.Kind)) {
			return err
		}
	}
	return nil
}

// seesObjects checks the namespaces of the objects that a request reads.
func seesObjects(s scope) (err error) {
	for _, ref := range s.call.objects() {
		o, _ := s.view.FindObject(state.ObjectKind(ref.GetKind()), ref.GetNamespace(), ref.GetName())
		err = cmp.Or(err, s.namespace(cmp.Or(o.Namespace, ref.GetNamespace(), namespaceIn(ref.GetName()))))
	}
	return err
}

// undoRollout also checks the earlier template, which an admin may have applied. A missing one is an error, or it could appear
// between the check and the handler.
func (s scope) undoRollout(req *droverv1.UndoRolloutRequest) error {
	if err := changesObjects(s); err != nil {
		return err
	}
	ref := req.GetObject()
	o, _ := s.view.FindObject(state.ObjectKind(ref.GetKind()), ref.GetNamespace(), ref.GetName())
	revision, ok := s.view.Object(state.RevisionKey(o, req.GetRevision()))
	if !ok {
		return api.Errorf(api.NotFound, "", "there is no earlier revision %d", req.GetRevision()).WithCure("see drover rollout history")
	}
	return s.workload(o.Kind, revision.Manifest)
}

// object checks an object that the user would create, change or delete.
func (s scope) object(key state.ObjectKey, data []byte) error {
	if err := s.namespace(key.Namespace); err != nil {
		return err
	}
	switch {
	case slices.Contains(workloadKinds(), key.Kind):
		return cmp.Or(s.workload(key.Kind, data), s.placedPods(key))
	case key.Kind == state.ObjectClaim:
		return s.volume(state.QualifiedName(key.Namespace, key.Name))
	case key.Kind == state.ObjectConfigMap, key.Kind == state.ObjectSecret:
		return s.consumers(key)
	case key.Kind == state.ObjectService:
		var service corev1.Service
		if json.Unmarshal(data, &service) != nil || service.Spec.LoadBalancerIP != "" {
			return errors.New("a loadBalancerIP is only for admins of the whole mesh")
		}
	}
	return s.site("") // Services and policies apply at all sites
}

// placedPods checks the pods that a change of an object would replace or remove. They need not match its stored manifest: one
// may come from pod run, or still wait for an update.
func (s scope) placedPods(key state.ObjectKey) (err error) {
	name := state.QualifiedName(key.Namespace, key.Name)
	if _, placed := s.view.Pod(name); placed && key.Kind == state.ObjectPod {
		return s.enter(name)
	}
	for _, o := range s.view.ObjectsOwnedBy(key) {
		if p, _ := s.view.Pod(o.QualifiedName()); p.Object.UID == o.UID {
			err = cmp.Or(err, s.enter(p.Name))
		} else if o.Kind == state.ObjectJob {
			err = cmp.Or(err, s.placedPods(o.Key()))
		}
	}
	return err
}

// consumers checks the pods that a ConfigMap or Secret may configure. Any mention of its name counts, so that no field is missed.
func (s scope) consumers(key state.ObjectKey) (err error) {
	name := []byte(strconv.Quote(key.Name))
	check := func(kind state.ObjectKind, data []byte) {
		if err != nil || !bytes.Contains(data, name) {
			return
		}
		var w workload
		if w, err = readWorkload(kind, data); err == nil && w.Namespace == key.Namespace {
			err = cmp.Or(w.confined(), s.staysInSites(w))
		}
	}
	for _, p := range s.view.Pods() {
		check(state.ObjectPod, p.Manifest)
	}
	for _, kind := range workloadKinds() {
		for _, o := range s.view.Objects(kind) {
			check(kind, o.Manifest)
		}
	}
	return err
}
