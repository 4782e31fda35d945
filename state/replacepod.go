package state

import (
	"encoding/json"
	"fmt"

	"github.com/drover-mesh/drover/state/internal/table"
)

// ReplacePod begins the replacement of a pod that has a Pod object, by marking it as deleting. After the owner's [DeletePod], the
// address is held for as long as the object exists, and the named volumes stay on their node. The next [CreatePod] of that name gets
// both. It is refused if the pod is moving or the object has changed. It is idempotent.
type ReplacePod struct {
	Name string `json:"name"`
	UID  string `json:"uid"`
	// Object is the version that the next pod will be made from.
	Object ObjectVersion `json:"object"`
}

// Kind implements [Command].
func (ReplacePod) Kind() Kind { return KindReplacePod }

func (ReplacePod) requires() (FeatureLevel, string) { return LevelObjects, "replacing a pod" }

func (c ReplacePod) apply(m *Machine) Result {
	pod, reason := m.podToChange(c.Name, c.UID, c.Object)
	if reason != "" {
		return refused("%s", reason)
	}
	pod.Deleting = true
	m.putPod(pod)
	return m.succeed(pod.Name, "")
}

// UpdatePod ties a pod to a version of its Pod object without a restart. It is refused if the pod is moving or the object has
// changed. It is idempotent.
type UpdatePod struct {
	Name   string        `json:"name"`
	UID    string        `json:"uid"`
	Object ObjectVersion `json:"object"`
	// Manifest replaces the pod's manifest. The proposer ensures that only labels and annotations differ.
	Manifest json.RawMessage `json:"manifest"`
}

// Kind implements [Command].
func (UpdatePod) Kind() Kind { return KindUpdatePod }

func (UpdatePod) requires() (FeatureLevel, string) { return LevelObjects, "updating a pod" }

func (c UpdatePod) apply(m *Machine) Result {
	pod, reason := m.podToChange(c.Name, c.UID, c.Object)
	if reason != "" {
		return refused("%s", reason)
	}
	manifest, err := compactObject(c.Manifest)
	if err != nil {
		return refused("the manifest of pod %s is not a JSON object", c.Name)
	}
	pod.Manifest, pod.Object = manifest, c.Object
	m.putPod(pod)
	return m.succeed(pod.Name, "")
}

func (m *Machine) podToChange(name, uid string, version ObjectVersion) (pod Pod, reason string) {
	pod, ok := table.Get(m.t.pods, name)
	switch {
	case !ok || pod.UID != uid:
		return pod, unknownPod(name)
	case pod.Kubernetes != nil:
		return pod, fmt.Sprintf("pod %s belongs to a Kubernetes cluster: choose another name", name)
	case pod.Migration != "":
		return pod, fmt.Sprintf("pod %s is moving: %s has to end first", name, table.At(m.t.migrations, pod.Migration))
	}
	return pod, m.checkVersion(name, version)
}

// checkVersion returns a reason unless the pod's object is at that version. It stops a controller that acts on an old view.
func (m *Machine) checkVersion(pod string, version ObjectVersion) (reason string) {
	if o, ok := m.View().ObjectNamed(ObjectPod, pod); !ok || o.Version() != version {
		return fmt.Sprintf("the applied manifest of pod %s was changed or deleted by another request", pod)
	}
	return ""
}

// AwaitsReplacement reports whether a Pod object had a pod, and has none now.
func (v View) AwaitsReplacement(name string) bool { return table.Has(v.t.held, name) }
