package state

// Replicate turns a pod's standby on or off, or changes its settings. It is idempotent.
type Replicate struct {
	UID string `json:"uid"`
	// Standby is nil to turn replication off. Only To and Every are used.
	Standby *Standby `json:"standby,omitempty"`
}

// Kind implements [Command].
func (Replicate) Kind() Kind { return KindReplicate }

func (c Replicate) requires() (FeatureLevel, string) {
	if c.Standby != nil && c.Standby.ForAlarm {
		return Protect{}.requires()
	}
	return LevelBase, ""
}

func (c Replicate) apply(m *Machine) Result {
	pod, ok := m.View().PodByUID(c.UID)
	if !ok {
		return refused("there is no pod with the UID %s", c.UID)
	}
	var next *Standby
	if c.Standby != nil {
		next = new(Standby)
		if pod.Standby != nil { // the existing copy stays valid until it is replaced
			*next = *pod.Standby
		}
		next.To, next.Every, next.ForAlarm = c.Standby.To, c.Standby.Every, false
	}
	if reason := next.refusal(); reason != "" {
		return m.refuse(pod.Name, pod.Migration, "%s", reason)
	}
	switch {
	case c.Standby == nil && pod.Failover == FailoverStandby:
		return m.refuse(pod.Name, pod.Migration, "pod %s has the failover policy %s: it can't do without one", pod.Name, pod.Failover)
	case pod.Needs.Pinned != "":
		return m.refuse(pod.Name, pod.Migration, "pod %s can't leave %s: %s", pod.Name, pod.Node, pod.Needs.Pinned)
	}
	if reason := m.View().CheckStandby(pod); next != nil && reason != "" {
		return m.refuse(pod.Name, pod.Migration, "%s", reason)
	}
	pod.Standby = next
	m.putPod(pod)
	m.settleVolumes(pod.Needs.Volumes...)
	return m.succeed(pod.Name, pod.Migration)
}
