package state

import (
	"fmt"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// Sleep describes a pod whose processes are an image on its node's disk. It must not be modified.
//
// The node decides when a pod sleeps and wakes, also without a quorum, and reports that afterwards. So this record may lag, except
// during a migration: it then says whether the pod moves asleep.
type Sleep struct {
	Since time.Time `json:"since"`
	// Lends means that other pods may use the memory that this one requests.
	Lends bool `json:"lends,omitempty"`
	// NeedsRoom means that the pod should wake, and its node lacks the memory. The leader then moves it.
	NeedsRoom bool `json:"needsRoom,omitempty"`
	// HasRoom means that it has been moved for that, and should wake now.
	HasRoom bool `json:"hasRoom,omitempty"`
}

// ReportSleep is a node's report that its pod has fallen asleep or woken. It is refused while the pod is migrating. It is idempotent.
type ReportSleep struct {
	Node  string `json:"node"`
	UID   string `json:"uid"`
	Epoch uint64 `json:"epoch"`
	// Sleep is nil for a pod that is awake.
	Sleep *Sleep `json:"sleep,omitempty"`
}

// Kind implements [Command].
func (ReportSleep) Kind() Kind { return KindReportSleep }

func (ReportSleep) requires() (FeatureLevel, string) { return LevelSleep, "putting a pod to sleep" }

func (c ReportSleep) apply(m *Machine) Result {
	pod, ok := m.View().PodByUID(c.UID)
	switch {
	case !ok:
		return refused("there is no pod with the UID %s", c.UID)
	case pod.Migration != "":
		return m.refuse(pod.Name, pod.Migration, "pod %s is moving", pod.Name)
	case pod.Node != c.Node || pod.Epoch != c.Epoch:
		return m.refuse(pod.Name, "", "pod %s is at %s in epoch %d", pod.Name, pod.Node, pod.Epoch)
	case c.Sleep != nil && (pod.Stopped || pod.Kubernetes != nil || !encodable(c.Sleep.Since)):
		return m.refuse(pod.Name, "", "pod %s can't be asleep", pod.Name)
	}
	if pod.Sleep = nil; c.Sleep != nil {
		pod.Sleep = &Sleep{Since: canonicalTime(c.Sleep.Since), Lends: c.Sleep.Lends, NeedsRoom: c.Sleep.NeedsRoom}
	}
	m.putPod(pod)
	return m.succeed(pod.Name, "")
}

// CheckSleep returns why a pod must be awake, or "".
func (v View) CheckSleep(pod Pod) (reason string) {
	if pod.Standby != nil {
		return "it has a standby, which is taken from the running pod"
	}
	if others := v.Sharers(pod); len(others) > 0 {
		return fmt.Sprintf("it shares a volume with pod %s, which could change its files meanwhile", others[0].Name)
	}
	return ""
}

// LendsMemory reports whether the pod's memory request is available to other pods.
func (p Pod) LendsMemory() bool { return p.Sleep != nil && p.Sleep.Lends && !p.Sleep.NeedsRoom }

// held returns what the pod needs of a node while it stays as it is, asleep or awake.
func (p Pod) held() Needs {
	needs := p.Needs
	if p.LendsMemory() {
		needs.Memory = 0
	}
	return needs
}

// NeedingRoom returns the pods that wait for another node to wake on, sorted by name.
func (v View) NeedingRoom() (pods []Pod) {
	for name := range table.All(v.t.needRoom) {
		if pod := table.At(v.t.pods, name); pod.Migration == "" && !pod.Deleting {
			pods = append(pods, pod)
		}
	}
	return pods
}
