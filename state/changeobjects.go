package state

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// MaxObject is the largest manifest of an object, in bytes. An object has to fit into one command.
const MaxObject = 1000 << 10

// entrySize is an upper bound for an encoded entry of [ChangeObjects], without its manifest and status text.
const entrySize = 2 << 10

// size allows six bytes for each byte of text, which JSON may escape.
func (s ObjectStatus) size() int { return 6 * (len(s.Phase) + len(s.Reason)) }

// ChangeObjects deletes objects, puts objects and sets statuses, in that order. If any entry is refused, nothing changes.
type ChangeObjects struct {
	// Delete also deletes the objects that these own, and marks their placed pods as deleting. Volumes stay. An object that is
	// already gone is skipped.
	Delete []ObjectRef `json:"delete,omitempty"`
	// Put creates objects whose Generation is 0. For any other, UID and Generation must match the stored object, and only Manifest
	// and Owner are taken.
	Put []Object `json:"put,omitempty"`
	// Status leaves the generation as it is. An object that is gone is skipped.
	Status []StatusChange `json:"status,omitempty"`
	// Resealed means that Put changes only the encryption of Secrets. They keep their generations, so pods see no update.
	Resealed bool `json:"resealed,omitempty"`
}

// An ObjectRef names an object to delete.
type ObjectRef struct {
	Key ObjectKey `json:"key"`
	// UID is optional. If set, it protects a newer object of the same name.
	UID string `json:"uid,omitempty"`
	// Generation is optional. If set, it must match.
	Generation uint64 `json:"generation,omitempty"`
}

// A StatusChange replaces the status of the object with that key and UID.
type StatusChange struct {
	Key    ObjectKey    `json:"key"`
	UID    string       `json:"uid"`
	Status ObjectStatus `json:"status"`
	// LastRun is for a CronJob, and must be the Started of its stored status. The UID and the observed generation must match too.
	// Otherwise the command is refused, so that a run starts once even if two leaders decide on it.
	LastRun time.Time `json:"lastRun,omitzero"`
}

// Kind implements [Command].
func (ChangeObjects) Kind() Kind { return KindChangeObjects }

func (c ChangeObjects) requires() (FeatureLevel, string) {
	if slices.ContainsFunc(c.Put, func(o Object) bool { return o.Kind == ObjectCronJob || o.Owner.Kind == ObjectCronJob }) ||
		slices.ContainsFunc(c.Status, func(s StatusChange) bool { return s.Key.Kind == ObjectCronJob || !s.LastRun.IsZero() }) {
		return LevelOperations, "a CronJob"
	}
	if slices.ContainsFunc(c.Put, func(o Object) bool { return o.Kind == ObjectRevision || o.Owner.Kind == ObjectRevision }) {
		return LevelOperations, "keeping earlier templates"
	}
	for _, o := range c.Put {
		if o.Kind == ObjectNamespace || o.Kind == ObjectBudget {
			return LevelWorkloads, "a " + string(o.Kind)
		}
	}
	if c.Resealed {
		return LevelTrust, "rotating keys"
	}
	return LevelObjects, "applying manifests"
}

// Batches splits c into commands that each fit [MaxCommand], to be proposed in order. It returns none if c is empty.
func (c ChangeObjects) Batches() (batches []ChangeObjects) {
	free := 0
	withRoom := func(size int) *ChangeObjects {
		if size += entrySize; size > free {
			batches, free = append(batches, ChangeObjects{Resealed: c.Resealed}), MaxCommand-entrySize
		}
		free -= size
		return &batches[len(batches)-1]
	}
	for _, ref := range c.Delete {
		b := withRoom(0)
		b.Delete = append(b.Delete, ref)
	}
	for _, o := range c.Put {
		b := withRoom(len(o.Manifest) + o.Status.size())
		b.Put = append(b.Put, o)
	}
	for _, s := range c.Status {
		s.Status = s.Status.Canonical()
		b := withRoom(s.Status.size())
		b.Status = append(b.Status, s)
	}
	return batches
}

func (c ChangeObjects) apply(m *Machine) Result {
	draft := Machine{t: m.t}
	for _, ref := range c.Delete {
		o, ok := draft.View().Object(ref.Key)
		if !ok || ref.UID != "" && ref.UID != o.UID {
			continue
		}
		if ref.Generation != 0 && ref.Generation != o.Generation {
			return refused("%s", changedMeanwhile(ref.Key))
		}
		draft.deleteObject(o)
	}
	for _, o := range c.Put {
		if reason := draft.applyObject(o); reason != "" {
			return refused("%s", reason)
		}
		if c.Resealed && o.Kind == ObjectSecret && o.Generation > 0 {
			stored := table.At(draft.t.objects, o.Key().id())
			stored.Generation = o.Generation
			draft.putObject(stored)
		}
	}
	for _, s := range c.Status {
		o, ok := draft.View().Object(s.Key)
		if s.Key.Kind == ObjectCronJob && (o.Version() != ObjectVersion{s.UID, s.Status.ObservedGeneration} || !o.Status.Started.Equal(s.LastRun)) {
			return refused("%s", changedMeanwhile(s.Key))
		}
		if ok && o.UID == s.UID {
			o.Status = s.Status.Canonical()
			if reason := o.refusal(); reason != "" {
				return refused("%s", reason)
			}
			draft.putObject(o)
			if o.Kind == ObjectPod && !o.Status.Finished.IsZero() {
				draft.settleVolumes(table.At(draft.t.pods, o.QualifiedName()).Needs.Volumes...)
			}
		}
	}
	if draft.t.services != m.t.services { // every write makes a new tree
		draft.assignPending()
	}
	m.t = draft.t
	return Result{OK: true}
}

func changedMeanwhile(key ObjectKey) string {
	return fmt.Sprintf("%s was changed by another request: try again", key)
}

func (o Object) refusal() string {
	switch reason := cmp.Or(o.Key().refusal(), checkName("UID of "+o.Key().String(), o.UID)); {
	case reason != "":
		return reason
	case len(o.Manifest) > MaxObject:
		return fmt.Sprintf("%s takes %d bytes, more than the limit of %d: split it", o.Key(), len(o.Manifest), MaxObject)
	case !encodable(o.Created) || !encodable(o.Status.Started) || !encodable(o.Status.Finished):
		return fmt.Sprintf("the times of %s are not within the years 0 to 9999", o.Key())
	}
	return ""
}

// applyObject creates or updates an object, or returns why it can't.
func (m *Machine) applyObject(o Object) (reason string) {
	if reason := cmp.Or(o.refusal(), m.View().checkRelations(o)); reason != "" {
		return reason
	}
	var err error
	if o.Manifest, err = compactObject(o.Manifest); err != nil {
		return fmt.Sprintf("the manifest of %s is not a JSON object", o.Key())
	}
	switch old, exists := m.View().Object(o.Key()); {
	case o.Generation != old.Generation, exists && o.UID != old.UID:
		return changedMeanwhile(o.Key())
	case !exists:
		o.Created, o.Status = canonicalTime(o.Created), o.Status.Canonical()
	case bytes.Equal(o.Manifest, old.Manifest) && o.Owner == old.Owner:
		return ""
	default:
		o.Created, o.Status = old.Created, old.Status
	}
	o.Generation++
	m.putObject(o)
	if o.Kind == ObjectService && m.t.level >= LevelNetwork {
		if reason := m.assign(o, false); reason != "" {
			return o.Key().String() + ": " + reason
		}
	}
	return ""
}

// checkRelations returns why an object's mesh name or owner is not possible, or "".
func (v View) checkRelations(o Object) (reason string) {
	if other, ok := v.ObjectNamed(o.Kind, o.QualifiedName()); ok && o.Key().hasMeshName() && other.Key() != o.Key() {
		return fmt.Sprintf("%s %s in namespace %s and %s in namespace %s would both be called %s in the mesh: rename one",
			o.Kind, o.Name, o.Namespace, other.Name, other.Namespace, o.QualifiedName())
	}
	if o.Owner == (ObjectKey{}) {
		return ""
	}
	if reason := o.Owner.refusal(); reason != "" {
		return reason
	}
	if !o.Owner.canOwn(o.Key()) {
		return fmt.Sprintf("%s can't own %s", o.Owner, o.Key())
	}
	if _, ok := v.Object(o.Owner); !ok {
		return fmt.Sprintf("the owner of %s, %s, does not exist", o.Key(), o.Owner)
	}
	return ""
}

func (m *Machine) deleteObject(o Object) {
	m.dropObject(o)
	for _, owned := range m.View().objectsIn(m.t.objectsByOwner, o.Key().id()) {
		m.deleteObject(owned)
	}
	if o.Kind != ObjectPod {
		return
	}
	m.releaseHeldAddress(o.QualifiedName())
	if pod, ok := table.Get(m.t.pods, o.QualifiedName()); ok && pod.Object.UID == o.UID {
		pod.Deleting = true
		m.putPod(pod)
	}
}
