package state

import (
	"bytes"
	"maps"
	"net/netip"
	"path"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state/internal/table"
)

// TestIndexesMatchAScan compares every index with a scan of the records after each command, and after restores from a snapshot.
// It also checks that the commands leave older views unchanged.
func TestIndexesMatchAScan(t *testing.T) {
	seeds := uint64(5)
	if testing.Short() {
		seeds = 1
	}
	var full, drained, leased, origin bool
	for seed := range seeds {
		m, w := New(), newWorkload(seed)
		var old View
		oldSnapshot := snapshotOf(t, old)
		for step := range 1500 {
			id, c := w.next(m.View())
			m.ApplyOnce(id, c)
			v := m.View()
			require.Equal(t, scanRecords(v), readIndexes(v), "seed %d, step %d: %#v", seed, step, c)
			if v.PodCIDR().IsValid() {
				want, wantOK := scanFreeAddress(v)
				got, ok := m.freeAddress()
				require.True(t, ok == wantOK && (!ok || got == want), "seed %d, step %d: got %s, want %s", seed, step, got, want)
				full = full || !ok
			}
			drained, leased = drained || table.Len(v.t.podsDrained.keys) > 0, leased || len(v.LeaseHolders()) > 0
			origin = origin || table.Len(v.t.podsByOrigin.keys) > 0
			if step%100 == 0 {
				require.Equal(t, oldSnapshot, snapshotOf(t, old), "seed %d, step %d", seed, step)
				require.Equal(t, scanRecords(old), readIndexes(old), "seed %d, step %d", seed, step)
				old, oldSnapshot = v, snapshotOf(t, v)
				if w.IntN(3) == 0 {
					require.NoError(t, m.Restore(bytes.NewReader(oldSnapshot)))
				}
			}
		}
	}
	require.True(t, full && drained && leased, "the workload misses a case: full CIDR %t, drained pod %t, lease %t", full, drained, leased)
	require.True(t, origin, "the workload has no failover")
}

func snapshotOf(t *testing.T, v View) []byte {
	var b bytes.Buffer
	require.NoError(t, v.Snapshot(&b))
	return b.Bytes()
}

// lookups is the content of all indexes, in a form that can be compared.
type lookups struct {
	ByUID, ByPort                   map[string]string
	ByAddr                          map[uint32]string
	Owned, Duties, Drained, Volumes map[string][]string // by node
	Standbys, From                  map[string][]string
	Allocations                     map[string]Allocation
	LeaseHolders, Open              []string
}

func newLookups() lookups {
	return lookups{
		ByUID: map[string]string{}, ByPort: map[string]string{}, ByAddr: map[uint32]string{}, Allocations: map[string]Allocation{},
		Owned: map[string][]string{}, Duties: map[string][]string{}, Drained: map[string][]string{}, Volumes: map[string][]string{},
		Standbys: map[string][]string{}, From: map[string][]string{},
	}
}

func readIndexes(v View) lookups {
	l := newLookups()
	for uid := range table.All(v.t.podByUID) {
		pod, _ := v.PodByUID(uid)
		l.ByUID[uid] = pod.Name
	}
	for key := range table.All(v.t.podsByPort.keys) {
		l.ByPort[key] = path.Base(key)
	}
	maps.Insert(l.ByAddr, table.All(v.t.podByAddr))
	for _, node := range workloadNodes {
		for _, pod := range v.PodsAt(node) {
			l.Owned[node] = append(l.Owned[node], pod.Name)
		}
		for name := range v.t.podsByNode.names(node) {
			l.Duties[node] = append(l.Duties[node], name)
		}
		for name := range v.t.podsDrained.names(node) {
			l.Drained[node] = append(l.Drained[node], name)
		}
		for _, pod := range v.StandbysAt(node) {
			l.Standbys[node] = append(l.Standbys[node], pod.Name)
		}
		for _, pod := range v.PodsFrom(node) {
			l.From[node] = append(l.From[node], pod.Name)
		}
		for _, volume := range v.VolumesAt(node) {
			l.Volumes[node] = append(l.Volumes[node], volume.Name)
		}
	}
	for _, g := range v.OpenMigrations() {
		l.Open = append(l.Open, g.ID)
	}
	l.Allocations, l.LeaseHolders = v.Allocations(), v.LeaseHolders()
	return l
}

func scanRecords(v View) lookups {
	l, holders := newLookups(), map[string]bool{}
	for _, pod := range v.Pods() {
		l.ByUID[pod.UID], l.ByAddr[addrKey(pod.Addr)] = pod.Name, pod.Name
		for _, port := range pod.Needs.HostPorts {
			l.ByPort[port.String()+"/"+pod.Name] = pod.Name
		}
		l.Owned[pod.Node] = append(l.Owned[pod.Node], pod.Name)
		if pod.DrainedFrom != "" {
			l.Drained[pod.DrainedFrom] = append(l.Drained[pod.DrainedFrom], pod.Name)
		}
		if s := pod.Standby; s != nil && s.Node != "" {
			l.Standbys[s.Node] = append(l.Standbys[s.Node], pod.Name)
		}
		if o := pod.Origin; o != nil && o.From != "" {
			l.From[o.From] = append(l.From[o.From], pod.Name)
		}
		g, _ := v.Migration(pod.Migration)
		for _, node := range workloadNodes {
			if node != pod.Node && node != g.Source && node != g.Target {
				continue
			}
			l.Duties[node] = append(l.Duties[node], pod.Name)
			a := l.Allocations[node]
			a.count(pod.Needs, node == pod.Node, 1)
			l.Allocations[node] = a
			if pod.NeedsLease() {
				holders[node] = true
			}
		}
	}
	for _, volume := range v.Volumes() {
		l.Volumes[volume.Node] = append(l.Volumes[volume.Node], volume.Name)
	}
	for id, g := range table.All(v.t.migrations) {
		if g.Phase.Open() {
			l.Open = append(l.Open, id)
		}
	}
	l.LeaseHolders = slices.Sorted(maps.Keys(holders))
	return l
}

func scanFreeAddress(v View) (netip.Addr, bool) {
	used := map[netip.Addr]bool{}
	for _, pod := range v.Pods() {
		used[inIPv4(pod.Addr)] = true
	}
	for addr := v.PodCIDR().Addr().Next().Next(); v.PodCIDR().Contains(addr.Next()); addr = addr.Next() {
		if !used[addr] {
			return addr, true
		}
	}
	return netip.Addr{}, false
}

func TestTheIndexFollowsAStandby(t *testing.T) {
	m, _ := copiesMesh(t, false)
	require.Len(t, m.View().StandbysAt("fra"), 1)
	again, err := restored(m)
	require.NoError(t, err)
	require.Len(t, again.View().StandbysAt("fra"), 1)

	must(t, m, DropStandby{UID: "old", Node: "fra", Checkpoint: "s"})
	require.Empty(t, m.View().StandbysAt("fra"))
	must(t, again, DeletePod{Name: "db", UID: "old"})
	require.Empty(t, again.View().StandbysAt("fra"))
}
