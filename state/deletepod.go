package state

import "github.com/drover-mesh/drover/state/internal/table"

// MarkDeleting asks for a pod to be removed. The owner removes it as soon as it learns of this, after any open migration has
// ended.
type MarkDeleting struct {
	Name string `json:"name"`
	// UID is optional. If set, it protects a newer pod of the same name.
	UID string `json:"uid,omitempty"`
}

// Kind implements [Command].
func (MarkDeleting) Kind() Kind { return KindMarkDeleting }

func (c MarkDeleting) apply(m *Machine) Result {
	pod, ok := table.Get(m.t.pods, c.Name)
	if !ok || c.UID != "" && pod.UID != c.UID {
		return refused("%s", unknownPod(c.Name))
	}
	pod.Deleting = true
	m.putPod(pod)
	return m.succeed(pod.Name, "")
}

// DeletePod removes a pod's record and frees its address. The owner proposes it once nothing of the pod is left on its node. It
// succeeds for an unknown pod.
type DeletePod struct {
	Name string `json:"name"`
	UID  string `json:"uid"`
}

// Kind implements [Command].
func (DeletePod) Kind() Kind { return KindDeletePod }

func (c DeletePod) apply(m *Machine) Result {
	pod, ok := table.Get(m.t.pods, c.Name)
	if !ok || pod.UID != c.UID {
		return Result{OK: true}
	}
	if pod.Migration != "" {
		return m.refuse(pod.Name, pod.Migration, "pod %s is moving: %s has to end first", pod.Name, table.At(m.t.migrations, pod.Migration))
	}
	m.removePod(pod)
	if pod.Next != nil {
		pod.Next.apply(m) // if that is refused by now, the pod's object gets a new pod as usual
	}
	return Result{OK: true}
}

// removePod keeps the pod's volumes, and their standby if a controller may replace the pod.
func (m *Machine) removePod(pod Pod) {
	if m.View().applied(pod) {
		m.keepStandbyVolumes(pod)
	}
	m.freeVolumes(pod)
	m.dropPod(pod)
	m.settleVolumes(pod.Needs.Volumes...)
}
