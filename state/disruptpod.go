package state

import "slices"

// DisruptPod is a [StopPod] under a disruption budget, which the proposer has evaluated. It keeps two concurrent stops from using up
// the same disruption. It is idempotent.
type DisruptPod struct {
	Name string `json:"name"`
	UID  string `json:"uid"`
	// WhileReady has the UIDs of the pods that must still be ready.
	WhileReady []string `json:"whileReady"`
}

// Kind implements [Command].
func (DisruptPod) Kind() Kind { return KindDisruptPod }

func (DisruptPod) requires() (FeatureLevel, string) { return LevelWorkloads, "a PodDisruptionBudget" }

func (c DisruptPod) apply(m *Machine) Result {
	v := m.View()
	if pod, ok := v.PodByUID(c.UID); ok && !pod.Stopped && slices.ContainsFunc(c.WhileReady, func(uid string) bool { return !v.PodReady(uid) }) {
		return m.refuse(pod.Name, "", "another pod under the PodDisruptionBudget of %s has just become unavailable", pod.Name)
	}
	return StopPod{Name: c.Name, UID: c.UID, Stopped: true}.apply(m)
}
