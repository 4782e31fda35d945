package state

import "slices"

// Exclusive reports whether a node should run a pod, and no other node can get it unless this one first proposes a command for
// which [View.HandsOver] names it. The one exception is [ForgetNode].
func (v View) Exclusive(node string, pod Pod) bool {
	return pod.Node == node && !pod.NeedsLease() && pod.Migration == "" && !pod.Stopped && !pod.Deleting && pod.Kubernetes == nil &&
		!slices.ContainsFunc(v.ColdMoves(), func(g ColdMove) bool { return g.UID == pod.UID && g.Phase == Reserved })
}

// HandsOver returns the name of the pod that another node may get after its owner's command, or "". That includes a stopped pod,
// which may be restored anywhere, and a removed one, which may be replaced.
func (v View) HandsOver(command Command) (pod string) {
	switch c := command.(type) {
	case Reserve:
		return c.Pod
	case EndColdMove:
		g, _ := v.ColdMove(c.ID)
		return g.Pod
	case StopPod:
		return c.Name
	case DeletePod:
		return c.Name
	}
	return ""
}
