package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// An ObjectKind is the Kubernetes kind of an [Object].
type ObjectKind string

// The kinds of objects.
const (
	ObjectPod           ObjectKind = "Pod"
	ObjectConfigMap     ObjectKind = "ConfigMap"
	ObjectSecret        ObjectKind = "Secret"
	ObjectClaim         ObjectKind = "PersistentVolumeClaim"
	ObjectDeployment    ObjectKind = "Deployment"
	ObjectStatefulSet   ObjectKind = "StatefulSet"
	ObjectDaemonSet     ObjectKind = "DaemonSet"
	ObjectJob           ObjectKind = "Job"
	ObjectService       ObjectKind = "Service"
	ObjectNetworkPolicy ObjectKind = "NetworkPolicy"
	ObjectNamespace     ObjectKind = "Namespace"
	ObjectBudget        ObjectKind = "PodDisruptionBudget"
	ObjectCronJob       ObjectKind = "CronJob"
	// ObjectRevision is an earlier pod template of the workload that owns it.
	ObjectRevision ObjectKind = "ControllerRevision"
)

// ObjectKinds returns all kinds. Those that a pod may refer to come first.
func ObjectKinds() []ObjectKind {
	return []ObjectKind{
		ObjectNamespace, ObjectConfigMap, ObjectSecret, ObjectClaim, ObjectService, ObjectNetworkPolicy, ObjectBudget, ObjectRevision,
		ObjectPod, ObjectDeployment, ObjectStatefulSet, ObjectDaemonSet, ObjectJob, ObjectCronJob,
	}
}

// DefaultNamespace is the namespace of a manifest that names none.
const DefaultNamespace = "default"

// QualifiedName returns the mesh name of a pod or claim: NAME in the default namespace, and NAME.NAMESPACE in any other.
func QualifiedName(namespace, name string) string {
	if namespace == "" || namespace == DefaultNamespace {
		return name
	}
	return name + "." + namespace
}

// An ObjectKey identifies an object. Its namespace is never empty.
type ObjectKey struct {
	Kind      ObjectKind `json:"kind"`
	Namespace string     `json:"namespace"`
	Name      string     `json:"name"`
}

// String returns the key for messages, such as "Secret db.shop".
func (k ObjectKey) String() string { return string(k.Kind) + " " + QualifiedName(k.Namespace, k.Name) }

// id is the key in tables. A space sorts before every character of a name.
func (k ObjectKey) id() string { return string(k.Kind) + " " + k.Namespace + " " + k.Name }

func (k ObjectKey) hasMeshName() bool { return k.Kind == ObjectPod || k.Kind == ObjectClaim }

// canOwn rules out cycles.
func (k ObjectKey) canOwn(owned ObjectKey) bool {
	switch owned.Kind {
	case ObjectJob:
		return k.Kind == ObjectCronJob
	case ObjectRevision:
		return k.Kind.HasRevisions()
	default:
		return owned.hasMeshName() && !k.hasMeshName()
	}
}

func (k ObjectKey) refusal() string {
	if !slices.Contains(ObjectKinds(), k.Kind) {
		return fmt.Sprintf("the kind %.40q is not known", string(k.Kind))
	}
	if strings.Contains(k.Namespace, ".") {
		return fmt.Sprintf("the namespace %.80q must not contain a dot", k.Namespace)
	}
	reason := cmp.Or(checkName("namespace", k.Namespace), checkName("name of the "+string(k.Kind), k.Name))
	if reason == "" && k.hasMeshName() {
		return checkName("name with its namespace", QualifiedName(k.Namespace, k.Name))
	}
	return reason
}

// An Object is an applied manifest. One of kind Pod is a desired pod, and the [Pod] with its qualified name is the placed one. Its
// manifest must not be modified.
type Object struct {
	Kind      ObjectKind `json:"kind"`
	Namespace string     `json:"namespace"`
	Name      string     `json:"name"`
	// UID is never reused.
	UID string `json:"uid"`
	// Generation begins at 1, and grows when Manifest or Owner changes.
	Generation uint64 `json:"generation"`
	// Manifest is the normalised manifest, in compact JSON. The values of a Secret are encrypted.
	Manifest json.RawMessage `json:"manifest"`
	// Owner is the workload that made the object, or zero. The object is deleted with its owner.
	Owner   ObjectKey    `json:"owner,omitzero"`
	Status  ObjectStatus `json:"status,omitzero"`
	Created time.Time    `json:"created"`
}

// Key returns the object's key.
func (o Object) Key() ObjectKey { return ObjectKey{Kind: o.Kind, Namespace: o.Namespace, Name: o.Name} }

// QualifiedName returns the object's mesh name, see [QualifiedName].
func (o Object) QualifiedName() string { return QualifiedName(o.Namespace, o.Name) }

// Version returns the object's current version.
func (o Object) Version() ObjectVersion { return ObjectVersion{UID: o.UID, Generation: o.Generation} }

// An ObjectVersion identifies one generation of one object.
type ObjectVersion struct {
	UID        string `json:"uid,omitempty"`
	Generation uint64 `json:"generation,omitempty"`
}

// ObjectStatus is what a controller has recorded about an object.
type ObjectStatus struct {
	// ObservedGeneration is the generation that the status describes.
	ObservedGeneration uint64 `json:"observedGeneration,omitempty"`
	// Phase is one word, such as "Waiting" or "Failed".
	Phase string `json:"phase,omitempty"`
	// Reason tells the user why the object waits or has failed.
	Reason string `json:"reason,omitempty"`
	// These count a workload's pods.
	Desired   int `json:"desired,omitempty"`
	Replicas  int `json:"replicas,omitempty"`
	Ready     int `json:"ready,omitempty"`
	Updated   int `json:"updated,omitempty"`
	Succeeded int `json:"succeeded,omitempty"`
	Failed    int `json:"failed,omitempty"`
	// Started and Finished are the times of a Job or of its pod. Started of a Deployment is when its change last made progress.
	// Of a CronJob, Started is the scheduled time of the latest run that has started or was missed, and Finished of the latest that has started.
	Started  time.Time `json:"started,omitzero"`
	Finished time.Time `json:"finished,omitzero"`
}

// Canonical returns the status as it would be stored, so that it can be compared with a stored one.
func (s ObjectStatus) Canonical() ObjectStatus {
	s.Phase, s.Reason = clip(s.Phase, maxName), clip(s.Reason, maxReason)
	s.Started, s.Finished = canonicalTime(s.Started), canonicalTime(s.Finished)
	return s
}

// Object returns the object with that key.
func (v View) Object(key ObjectKey) (Object, bool) { return table.Get(v.t.objects, key.id()) }

// ObjectNamed returns the Pod or claim object with that mesh name.
func (v View) ObjectNamed(kind ObjectKind, qualified string) (Object, bool) {
	if name, namespace, ok := strings.CutLast(qualified, "."); ok && namespace != DefaultNamespace {
		if o, ok := v.Object(ObjectKey{Kind: kind, Namespace: namespace, Name: name}); ok {
			return o, true
		}
	}
	return v.Object(ObjectKey{Kind: kind, Namespace: DefaultNamespace, Name: qualified})
}

// FindObject returns the object that a user names. The namespace may be empty, and the name may be the NAME.NAMESPACE that the
// commands print.
func (v View) FindObject(kind ObjectKind, namespace, name string) (Object, bool) {
	o, ok := v.Object(ObjectKey{Kind: kind, Namespace: cmp.Or(namespace, DefaultNamespace), Name: name})
	if ok {
		return o, true
	}
	if o, ok = v.ObjectNamed(kind, name); ok && (namespace == "" || namespace == o.Namespace) {
		return o, true
	}
	return Object{}, false
}

// Objects returns the objects of a kind, or all objects for "", sorted by kind, namespace and name.
func (v View) Objects(kind ObjectKind) []Object {
	if kind == "" {
		return table.Values(v.t.objects)
	}
	return v.objectsIn(v.t.objectsByKind, string(kind))
}

// ObjectsOwnedBy returns the objects with that owner, sorted like [View.Objects]. It leaves out [View.Revisions].
func (v View) ObjectsOwnedBy(owner ObjectKey) []Object {
	return slices.DeleteFunc(v.objectsIn(v.t.objectsByOwner, owner.id()), func(o Object) bool { return o.Kind == ObjectRevision })
}

func (v View) objectsIn(index nameIndex, group string) (objects []Object) {
	for id := range index.names(group) {
		objects = append(objects, table.At(v.t.objects, id))
	}
	return objects
}
