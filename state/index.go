package state

import (
	"bytes"
	"slices"
)

// indexes are derived from the records, so snapshots leave them out. Only the functions in this file and in address_reuse.go
// write to them, or to the tables of pods, migrations, volumes and objects.
type indexes struct {
	podByUID      table[string, string]
	podByAddr     table[uint32, string] // see addrKey and retireAddress
	podByHostPort table[string, string] // by [HostPort.String]
	podsByNode    nameIndex             // by each node of nodesOf
	podsDrained   nameIndex             // by Pod.DrainedFrom
	volumesByNode nameIndex
	usage         table[string, nodeUsage] // of the nodes that have pods
	open          table[string, struct{}]  // IDs of the open migrations

	podMeta        table[string, podMeta]
	bounded        table[string, struct{}]  // the pods that have a latency bound to a pod
	antiAffinity   table[string, []PodTerm] // of the pods that have a required anti-affinity term
	inventories    table[string, Inventory] // only in a view from [View.WithInventories]
	objectsByKind  nameIndex
	objectsByOwner nameIndex
	serviceByClaim table[string, ObjectKey] // see [ServiceAddress.claims]
}

// nodeUsage sums up the pods that occupy a node.
type nodeUsage struct {
	Allocation
	leased int // how many of them need a lease
}

// nodesOf returns the nodes that a pod occupies: its owner first, then the other end of its open migration.
func (t *tables) nodesOf(pod Pod) []string {
	nodes := []string{pod.Node}
	if g, moving := t.migrations.get(pod.Migration); moving {
		for _, node := range []string{g.Source, g.Target} {
			if !slices.Contains(nodes, node) {
				nodes = append(nodes, node)
			}
		}
	}
	return nodes
}

// putPod stores a pod. Its migration must be stored first. A pod keeps its UID, addresses, needs and failover policy for life.
func (m *Machine) putPod(pod Pod) {
	t := &m.t
	old, existed := t.pods.get(pod.Name)
	t.pods.put(pod.Name, pod)
	if pod.Stopped || pod.Deleting {
		m.setReady(pod.UID, false)
	}
	if !existed || !bytes.Equal(old.Manifest, pod.Manifest) {
		t.indexMeta(pod)
	}
	switch {
	case !existed:
		if terms := pod.Needs.placement().Pods; slices.ContainsFunc(terms, PodTerm.forbids) {
			t.antiAffinity.put(pod.Name, terms)
		}
		t.podByUID.put(pod.UID, pod.Name)
		m.claimAddress(pod)
		for _, port := range pod.Needs.HostPorts {
			t.podByHostPort.put(port.String(), pod.Name)
		}
		t.indexPlacement(pod)
	case old.Node != pod.Node || old.Migration != pod.Migration || old.DrainedFrom != pod.DrainedFrom:
		t.unindexPlacement(old)
		t.indexPlacement(pod)
	}
}

func (t *tables) indexMeta(pod Pod) {
	meta := pod.meta()
	t.podMeta.put(pod.Name, meta)
	if meta.policy.bindsPods() {
		t.bounded.put(pod.Name, struct{}{})
	} else if t.bounded.has(pod.Name) {
		t.bounded.remove(pod.Name)
	}
}

// dropPod removes a pod, given as it is stored.
func (m *Machine) dropPod(pod Pod) {
	t := &m.t
	t.pods.remove(pod.Name)
	m.setReady(pod.UID, false)
	t.podMeta.remove(pod.Name)
	t.bounded.remove(pod.Name)
	t.antiAffinity.remove(pod.Name)
	t.podByUID.remove(pod.UID)
	m.retireAddress(pod)
	for _, port := range pod.Needs.HostPorts {
		t.podByHostPort.remove(port.String())
	}
	t.unindexPlacement(pod)
}

func (t *tables) indexPlacement(pod Pod) {
	for _, node := range t.nodesOf(pod) {
		t.podsByNode.add(node, pod.Name)
		t.countUsage(node, pod, 1)
	}
	if pod.DrainedFrom != "" {
		t.podsDrained.add(pod.DrainedFrom, pod.Name)
	}
}

func (t *tables) unindexPlacement(pod Pod) {
	for _, node := range t.nodesOf(pod) {
		t.podsByNode.remove(node, pod.Name)
		t.countUsage(node, pod, -1)
	}
	if pod.DrainedFrom != "" {
		t.podsDrained.remove(pod.DrainedFrom, pod.Name)
	}
}

// countUsage adds a pod to the usage of a node (sign 1), or subtracts it (sign -1).
func (t *tables) countUsage(node string, pod Pod, sign int) {
	u := t.usage.at(node)
	u.count(pod.Needs, pod.Node == node, sign)
	if pod.NeedsLease() {
		u.leased += sign
	}
	if u.Pods == 0 {
		t.usage.remove(node)
	} else {
		t.usage.put(node, u)
	}
}

func (m *Machine) putMigration(g Migration) {
	m.t.migrations.put(g.ID, g)
	if g.Phase.Open() {
		m.t.open.put(g.ID, struct{}{})
	} else {
		m.t.open.remove(g.ID)
	}
}

// finish closes a migration, and drops the oldest finished one if there are too many.
func (m *Machine) finish(g Migration, phase MigrationPhase, reason string) {
	g.Phase, g.Reason = phase, clip(reason, maxReason)
	m.putMigration(g)
	m.t.finished = append(m.t.finished, g.ID)
	if len(m.t.finished) > FinishedMigrations {
		m.t.migrations.remove(m.t.finished[0])
		m.t.finished = m.t.finished[1:]
	}
	if phase == Aborted && g.Group != "" {
		m.abortGroup(g.Group, "pod "+g.Pod+": "+g.Reason)
	}
}

func (m *Machine) putObject(o Object) {
	id := o.Key().id()
	old, existed := m.t.objects.get(id)
	m.t.objects.put(id, o)
	if !existed {
		m.t.objectsByKind.add(string(o.Kind), id)
	}
	if old.Owner != o.Owner {
		m.t.objectsByOwner.remove(old.Owner.id(), id)
		if o.Owner != (ObjectKey{}) {
			m.t.objectsByOwner.add(o.Owner.id(), id)
		}
	}
}

// dropObject removes an object, given as it is stored.
func (m *Machine) dropObject(o Object) {
	id := o.Key().id()
	m.t.objects.remove(id)
	m.dropService(o.Key())
	m.t.objectsByKind.remove(string(o.Kind), id)
	m.t.objectsByOwner.remove(o.Owner.id(), id)
}

// putService stores the addresses of a Service that has none.
func (m *Machine) putService(key ObjectKey, a ServiceAddress) {
	m.t.services.put(key.id(), a)
	for _, id := range a.claims() {
		m.t.serviceByClaim.put(id, key)
	}
}

func (m *Machine) dropService(key ObjectKey) {
	if a, ok := m.t.services.get(key.id()); ok {
		m.t.services.remove(key.id())
		for _, id := range a.claims() {
			m.t.serviceByClaim.remove(id)
		}
	}
}

func (m *Machine) putVolume(v Volume) {
	if old, existed := m.t.volumes.get(v.Name); existed {
		m.t.volumesByNode.remove(old.Node, old.Name)
	}
	m.t.volumes.put(v.Name, v)
	m.t.volumesByNode.add(v.Node, v.Name)
}

// dropVolume removes a volume, given as it is stored.
func (m *Machine) dropVolume(v Volume) {
	m.t.volumes.remove(v.Name)
	m.t.volumesByNode.remove(v.Node, v.Name)
}
