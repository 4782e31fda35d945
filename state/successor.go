package state

import "net/netip"

// A Successor is the pod of a checkpoint, which takes the place of an applied pod with other images or another address. Those never
// change under one UID. It gets the manifest, the object and the named volumes of the pod that it replaces.
type Successor struct {
	UID        string      `json:"uid"`
	Containers []Container `json:"containers"`
	Addr       netip.Addr  `json:"addr"`
}

// replace marks a pod as deleting. Its [DeletePod] also creates the successor, so that no controller can start a new pod first.
func (c RestorePod) replace(m *Machine, pod Pod) Result {
	if pod.Object.UID == "" || c.Successor.UID == pod.UID {
		return m.refuse(pod.Name, "", "only an applied pod can have a successor, and that needs another UID")
	}
	next := CreatePod{
		Name: pod.Name, UID: c.Successor.UID, Manifest: pod.Manifest, Containers: c.Successor.Containers, Needs: pod.Needs, Node: c.To,
		Created: canonicalTime(c.At), Failover: pod.Failover, Standby: pod.Standby.settings(), Family: pod.Family(),
		Checkpoint: c.Checkpoint, Taken: canonicalTime(c.Taken), Addr: c.Successor.Addr, Object: pod.Object,
	}
	_, tried := m.View().WithoutPod(pod.Name).Try(next)
	if !tried.OK {
		return m.refuse(pod.Name, "", "%s", tried.Reason)
	}
	next.Containers = tried.Pod.Containers // compacted, as a snapshot would store them
	m.usePermit(PermitRestore, pod.Name)
	pod.Deleting, pod.Next = true, &next
	m.putPod(pod)
	return m.succeed(pod.Name, "")
}
