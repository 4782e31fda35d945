package state

// Replicate has a standby of a pod kept on another node, or none any more. Twice is once.
type Replicate struct {
	UID string `json:"uid"`
	// Standby says where and how often, nil that none shall be kept. What it says of a copy doesn't count.
	Standby *Standby `json:"standby,omitempty"`
}

// Kind implements [Command].
func (Replicate) Kind() Kind { return KindReplicate }

func (c Replicate) apply(m *Machine) Result {
	pod, ok := m.View().PodByUID(c.UID)
	if !ok {
		return refused("there is no pod with the UID %s", c.UID)
	}
	var next *Standby
	if c.Standby != nil {
		next = new(Standby)
		if pod.Standby != nil { // the copy is as good as it was, until there is another
			*next = *pod.Standby
		}
		next.To, next.Every = c.Standby.To, c.Standby.Every
	}
	if reason := next.refusal(); reason != "" {
		return m.lost(pod.Name, pod.Migration, "%s", reason)
	}
	switch {
	case c.Standby == nil && pod.Failover == FailoverStandby:
		return m.lost(pod.Name, pod.Migration, "pod %s has the failover policy %s: it can't do without one", pod.Name, pod.Failover)
	case pod.Needs.Pinned != "":
		return m.lost(pod.Name, pod.Migration, "pod %s can't leave %s: %s", pod.Name, pod.Node, pod.Needs.Pinned)
	}
	pod.Standby = next
	m.putPod(pod)
	return m.won(pod.Name, pod.Migration)
}
