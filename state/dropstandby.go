package state

// DropStandby is the word of a node that it doesn't have the standby any more from which a pod would go on, say because its disk had damaged that.
// Until there is another the pod waits for its host if that is lost. Of any other standby it changes nothing.
type DropStandby struct {
	UID string `json:"uid"`
	// Node had it, by that name.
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
		pod.Standby = s.asked()
		m.putPod(pod)
	}
	return m.won(pod.Name, pod.Migration)
}
