package state

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASuccessorTakesThePlaceOfItsPodInOneStep(t *testing.T) {
	m := objectMesh(t, "10.88.0.0/16")
	m.t.level = LevelWorkloads
	owner, c := ownedPod(t, m, ObjectStatefulSet)
	c.Needs.Volumes = []string{"data"}
	applyAll(t, m, c, StopPod{Name: c.Name, UID: c.UID, Stopped: true})
	restore := func(addr netip.Addr) Command {
		return RestorePod{UID: c.UID, Epoch: 1, From: "ams", To: "ams", Checkpoint: "noon", Successor: &Successor{"next", testContainers, addr}}
	}
	refuses(t, m, restore(must(t, m, creation("other", "fra")).Pod.Addr), "pod other has it now")
	addr := netip.MustParseAddr("10.88.0.9")
	applyAll(t, m, restore(addr), restore(addr))

	deleted := reopened(t, m)
	applyAll(t, deleted, deletion(owner), DeletePod{c.Name, c.UID})
	require.Empty(t, deleted.View().PodsAt("ams"))

	m = reopened(t, m)
	applyAll(t, m, DeletePod{c.Name, c.UID}, DeletePod{c.Name, c.UID})
	p, _ := m.View().Pod(c.Name)
	require.Equal(t, []any{"next", addr, c.Object, "noon"}, []any{p.UID, p.Addr, p.Object, p.Origin.Checkpoint})
	require.False(t, p.Stopped || p.Deleting || m.View().AwaitsReplacement(c.Name))
}
