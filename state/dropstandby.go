package state

// DropStandby reports that a node has lost a pod's current standby, for example to disk corruption. Until there is a new standby,
// the pod can't fail over. The command changes nothing if it names any other standby.
type DropStandby struct {
	UID string `json:"uid"`
	// Node and Checkpoint identify the lost standby.
	Node       string `json:"node"`
	Checkpoint string `json:"checkpoint"`
}

// Kind implements [Command].
func (DropStandby) Kind() Kind { return KindDropStandby }

func (c DropStandby) apply(m *Machine) Result {
	pod, ok := m.View().PodByUID(c.UID)
	if !ok {
		return refused("there is no pod with the UID %s", c.UID)
	}
	if s := pod.Standby; s != nil && s.Node == c.Node && s.Checkpoint == c.Checkpoint {
		pod.Standby = s.settings()
		m.putPod(pod)
	}
	return m.succeed(pod.Name, pod.Migration)
}
