package state

import "slices"

// Try returns the result that a command would have, and the state after it. Nothing is committed, and [MaxCommand] doesn't apply.
func (v View) Try(c Command) (View, Result) {
	m := v.draft()
	r := m.Apply(c)
	return m.View(), r
}

// WithPod returns a view for [Schedule] in which a pod that is about to be created exists, in place of any pod of its name. The pod
// needs Name, UID, Node, Needs and Manifest.
func (v View) WithPod(pod Pod) View {
	m := v.WithoutPod(pod.Name).draft()
	m.putPod(pod)
	m.claimVolumes(pod)
	return m.View()
}

// WithoutPod returns a view for [Schedule] in which a pod that is about to be replaced is gone.
func (v View) WithoutPod(name string) View {
	m := v.draft()
	if pod, ok := v.Pod(name); ok {
		m.freeVolumes(pod)
		m.dropPod(pod)
	}
	return m.View()
}

// draft returns a machine whose changes no other machine or view sees.
func (v View) draft() *Machine {
	v.t.finished = slices.Clip(v.t.finished) // an append must not write to the shared array
	return &Machine{t: v.t}
}
