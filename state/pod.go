package state

import (
	"encoding/json"
	"net/netip"
	"time"
)

// A Pod is a placed workload. Its Node and Epoch say who may run it.
type Pod struct {
	Name string `json:"name"`
	// UID is never reused. A new pod with the same name gets a different one.
	UID string `json:"uid"`
	// Manifest is the Kubernetes v1 Pod as the user submitted it, in compact JSON. The bytes must not be modified.
	Manifest json.RawMessage `json:"manifest"`
	// Containers are the init containers in manifest order, followed by the others.
	Containers []Container `json:"containers"`
	Needs      Needs       `json:"needs"`
	// Borrowed are those of Needs.Volumes that another pod holds, or that are on another node. It must not be modified.
	Borrowed []string `json:"borrowed,omitempty"`
	// Addr is the pod's permanent address at every site. It is IPv4, unless the pod is IPv6-only.
	Addr netip.Addr `json:"addr"`
	// Addr6 is the IPv6 address of a dual-stack pod, or the zero Addr.
	Addr6 netip.Addr `json:"addr6,omitzero"`
	// Node is the owner. Only it may run the pod, and only at Epoch.
	Node string `json:"node"`
	// Epoch begins at 1 and grows with every change of owner.
	Epoch uint64 `json:"epoch"`
	// Migration is the ID of the open migration, or "".
	Migration string `json:"migration,omitempty"`
	// DrainedFrom is the cordoned node that the pod was moved away from, or "".
	DrainedFrom string `json:"drainedFrom,omitempty"`
	// Deleting means that the pod is to be removed. The owner removes it, and then proposes DeletePod.
	Deleting bool `json:"deleting,omitempty"`
	// Next creates the pod's [Successor] when it is deleted, or is nil. It must not be modified.
	Next *CreatePod `json:"next,omitempty"`
	// Stopped means that no container may run until the pod is started again.
	Stopped bool `json:"stopped,omitempty"`
	// StopReason tells the user why drover has stopped the pod. It is "" if a user has.
	StopReason string `json:"stopReason,omitempty"`
	// Sleep is nil unless the pod sleeps.
	Sleep *Sleep `json:"sleep,omitempty"`
	// FreshRoots means that a container restarts on a fresh root file system after its own exit. [CreatePod] sets it for an applied
	// pod from [LevelWorkloads] on. Other pods may rely on keeping their files.
	FreshRoots bool `json:"freshRoots,omitempty"`
	// Failover says what happens to the pod when its node is lost.
	Failover FailoverPolicy `json:"failover,omitempty"`
	// Standby describes the pod's copy on another node, or is nil.
	Standby *Standby `json:"standby,omitempty"`
	// Origin says how the current incarnation began. It is nil for the first one.
	Origin  *Origin   `json:"origin,omitempty"`
	Created time.Time `json:"created"`
	// Kubernetes is set for a pod that a kubelet runs, and nil for one that an agent runs.
	Kubernetes *KubernetesPod `json:"kubernetes,omitempty"`
	// Object is the version of the Pod object that the pod matches, or zero for a pod that was not applied.
	Object ObjectVersion `json:"object,omitzero"`
	// KubeletEnv means that containers get the variables of Services, and that $(NAME) expands as in the kubelet. [CreatePod] sets it
	// from [LevelWorkloads] on. An older pod's program might fail at its next restart if it got a variable such as REDIS_PORT.
	KubeletEnv bool `json:"kubeletEnv,omitempty"`
}

// Addrs returns all addresses of the pod, Addr first.
func (p Pod) Addrs() []netip.Addr {
	if !p.Addr6.IsValid() {
		return []netip.Addr{p.Addr}
	}
	return []netip.Addr{p.Addr, p.Addr6}
}

// Family returns the pod's only address family, or "" if it has both.
func (p Pod) Family() IPFamily {
	switch {
	case p.Addr.Is6():
		return IPv6
	case !p.Addr6.IsValid():
		return IPv4
	}
	return ""
}

// A CreatePod places a new pod on a node, at epoch 1. The pod gets the lowest free address of the pod CIDR, and the matching
// address of the IPv6 pod CIDR. It is refused if the node is cordoned or lacks capacity. It is idempotent for the same name and
// UID. From [LevelObjects] on, recently freed addresses are used last, and a replaced pod keeps its address: see [ReplacePod].
type CreatePod struct {
	Name     string          `json:"name"`
	UID      string          `json:"uid"`
	Manifest json.RawMessage `json:"manifest"`
	// Containers and Needs are derived from Manifest, which this package doesn't interpret.
	Containers []Container `json:"containers"`
	Needs      Needs       `json:"needs"`
	Node       string      `json:"node"`
	// Created is the proposer's time: the machine has no clock.
	Created time.Time `json:"created"`
	// Failover says what happens to the pod when its node is lost. A pinned pod can't have a policy.
	Failover FailoverPolicy `json:"failover,omitempty"`
	// Standby says where and how often the pod is replicated, or is nil. FailoverStandby requires it.
	Standby *Standby `json:"standby,omitempty"`
	// Family restricts the pod to one address family.
	Family IPFamily `json:"family,omitempty"`
	// Checkpoint, if set, names a checkpoint on Node to start from instead of the images. Taken is its time. Addr is the address
	// that the pod had then, and must get again.
	Checkpoint string     `json:"checkpoint,omitempty"`
	Taken      time.Time  `json:"taken,omitzero"`
	Addr       netip.Addr `json:"addr,omitzero"`
	// Object, if set, must be the current version of the pod's Pod object.
	Object ObjectVersion `json:"object,omitzero"`
}
