package state

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/drover-mesh/drover/state/internal/table"
)

// indexes are derived from the records, so snapshots leave them out. Only the functions in this file and in address_reuse.go
// write to them, or to the tables of pods, migrations, volumes and objects.
type indexes struct {
	manifestBytes int // see [View.Size]
	podByUID      table.Map[string, string]
	podByAddr     table.Map[uint32, string] // see addrKey and retireAddress
	podsByPort    nameIndex                 // by [HostPort.String]
	podsByNode    nameIndex                 // by each node of nodesOf
	podsDrained   nameIndex                 // by Pod.DrainedFrom
	podsByStandby nameIndex                 // by the node that has their standby
	podsByOrigin  nameIndex                 // by Origin.From
	podsByVolume  nameIndex
	volumesByNode nameIndex
	usage         table.Map[string, nodeUsage] // of the nodes that have pods
	needRoom      table.Map[string, struct{}]  // the pods with [Sleep.NeedsRoom]
	open          table.Map[string, struct{}]  // IDs of the open migrations

	podMeta        table.Map[string, podMeta]
	bounded        table.Map[string, struct{}]  // the pods that have a latency bound to a pod
	antiAffinity   table.Map[string, []PodTerm] // of the pods that have a required anti-affinity term
	inventories    table.Map[string, Inventory] // only in a view from [View.WithInventories]
	objectsByKind  nameIndex
	objectsByOwner nameIndex
	serviceByClaim table.Map[string, ObjectKey] // see [ServiceAddress.claims]
}

// nodeUsage sums up the pods that occupy a node.
type nodeUsage struct {
	Allocation
	leased int // how many of them need a lease
}

// nodesOf returns the nodes that a pod occupies: its owner first, then the other end of its open migration.
func (t *tables) nodesOf(pod Pod) []string {
	nodes := []string{pod.Node}
	if g, moving := table.Get(t.migrations, pod.Migration); moving {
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
	old, existed := table.Get(t.pods, pod.Name)
	table.Put(&t.pods, pod.Name, pod)
	t.manifestBytes += pod.size() - old.size()
	t.indexCopies(pod.Name, old, pod)
	if pod.Stopped || pod.Deleting && t.level < LevelWorkloads {
		m.setReady(pod.UID, false)
	}
	if pod.Sleep != nil && pod.Sleep.NeedsRoom {
		table.Put(&t.needRoom, pod.Name, struct{}{})
	} else if table.Has(t.needRoom, pod.Name) {
		table.Remove(&t.needRoom, pod.Name)
	}
	if !existed || !bytes.Equal(old.Manifest, pod.Manifest) {
		t.indexMeta(pod)
	}
	switch {
	case !existed:
		if terms := pod.Needs.placement().Pods; slices.ContainsFunc(terms, PodTerm.forbids) {
			table.Put(&t.antiAffinity, pod.Name, terms)
		}
		table.Put(&t.podByUID, pod.UID, pod.Name)
		m.claimAddress(pod)
		for _, port := range pod.Needs.HostPorts {
			t.podsByPort.add(port.String(), pod.Name)
		}
		for _, volume := range pod.Needs.Volumes {
			t.podsByVolume.add(volume, pod.Name)
		}
		t.indexPlacement(pod)
	case old.Node != pod.Node || old.Migration != pod.Migration || old.DrainedFrom != pod.DrainedFrom || old.LendsMemory() != pod.LendsMemory():
		t.unindexPlacement(old)
		t.indexPlacement(pod)
	}
}

// indexCopies follows the other nodes that may have data of a pod.
func (t *tables) indexCopies(name string, old, pod Pod) {
	move := func(index *nameIndex, from, to string) {
		if from != to && from != "" {
			index.remove(from, name)
		}
		if from != to && to != "" {
			index.add(to, name)
		}
	}
	move(&t.podsByStandby, cmp.Or(old.Standby, &Standby{}).Node, cmp.Or(pod.Standby, &Standby{}).Node)
	move(&t.podsByOrigin, cmp.Or(old.Origin, &Origin{}).From, cmp.Or(pod.Origin, &Origin{}).From)
}

func (t *tables) indexMeta(pod Pod) {
	meta := pod.meta()
	table.Put(&t.podMeta, pod.Name, meta)
	if meta.policy.bindsPods() {
		table.Put(&t.bounded, pod.Name, struct{}{})
	} else if table.Has(t.bounded, pod.Name) {
		table.Remove(&t.bounded, pod.Name)
	}
}

// dropPod removes a pod, given as it is stored.
func (m *Machine) dropPod(pod Pod) {
	t := &m.t
	t.manifestBytes -= table.At(t.pods, pod.Name).size()
	table.Remove(&t.pods, pod.Name)
	t.indexCopies(pod.Name, pod, Pod{})
	m.setReady(pod.UID, false)
	table.Remove(&t.podMeta, pod.Name)
	table.Remove(&t.needRoom, pod.Name)
	table.Remove(&t.bounded, pod.Name)
	table.Remove(&t.antiAffinity, pod.Name)
	table.Remove(&t.podByUID, pod.UID)
	m.retireAddress(pod)
	for _, port := range pod.Needs.HostPorts {
		t.podsByPort.remove(port.String(), pod.Name)
	}
	for _, volume := range pod.Needs.Volumes {
		t.podsByVolume.remove(volume, pod.Name)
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
	u := table.At(t.usage, node)
	u.count(pod.held(), pod.Node == node, sign)
	if pod.NeedsLease() {
		u.leased += sign
	}
	if u.Pods == 0 {
		table.Remove(&t.usage, node)
	} else {
		table.Put(&t.usage, node, u)
	}
}

func (m *Machine) putMigration(g Migration) {
	table.Put(&m.t.migrations, g.ID, g)
	if g.Phase.Open() {
		table.Put(&m.t.open, g.ID, struct{}{})
	} else {
		table.Remove(&m.t.open, g.ID)
	}
}

// finish closes a migration, and drops the oldest finished one if there are too many.
func (m *Machine) finish(g Migration, phase MigrationPhase, reason string) {
	g.Phase, g.Reason, g.Returning = phase, clip(reason, maxReason), nil
	m.putMigration(g)
	m.t.finished = append(m.t.finished, g.ID)
	if len(m.t.finished) > FinishedMigrations {
		table.Remove(&m.t.migrations, m.t.finished[0])
		m.t.finished = m.t.finished[1:]
	}
	if phase == Aborted && g.Group != "" {
		m.abortGroup(g.Group, "pod "+g.Pod+": "+g.Reason)
	}
}

func (m *Machine) putObject(o Object) {
	id := o.Key().id()
	old, existed := table.Get(m.t.objects, id)
	table.Put(&m.t.objects, id, o)
	m.t.manifestBytes += o.size() - old.size()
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
	m.t.manifestBytes -= table.At(m.t.objects, id).size()
	table.Remove(&m.t.objects, id)
	m.dropService(o.Key())
	m.t.objectsByKind.remove(string(o.Kind), id)
	m.t.objectsByOwner.remove(o.Owner.id(), id)
}

// putService stores the addresses of a Service that has none.
func (m *Machine) putService(key ObjectKey, a ServiceAddress) {
	table.Put(&m.t.services, key.id(), a)
	for _, id := range a.claims() {
		table.Put(&m.t.serviceByClaim, id, key)
	}
}

func (m *Machine) dropService(key ObjectKey) {
	if a, ok := table.Get(m.t.services, key.id()); ok {
		table.Remove(&m.t.services, key.id())
		for _, id := range a.claims() {
			table.Remove(&m.t.serviceByClaim, id)
		}
	}
}

func (m *Machine) putVolume(v Volume) {
	if old, existed := table.Get(m.t.volumes, v.Name); existed {
		m.t.volumesByNode.remove(old.Node, old.Name)
	}
	table.Put(&m.t.volumes, v.Name, v)
	m.t.volumesByNode.add(v.Node, v.Name)
}

// dropVolume removes a volume, given as it is stored.
func (m *Machine) dropVolume(v Volume) {
	table.Remove(&m.t.volumes, v.Name)
	m.t.volumesByNode.remove(v.Node, v.Name)
}
