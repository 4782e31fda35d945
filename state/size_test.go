package state

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFullStateRefusesOnlyGrowth(t *testing.T) {
	m := objectMesh(t, "10.88.0.0/16")
	for _, n := range m.View().Nodes() {
		must(t, m, RegisterNode{Node{Name: n.Name, Site: n.Site, Version: VersionWithLevel("v1", LevelWorkloads)}})
	}
	empty := m.View().Size()
	owner, replica := ownedPod(t, m, ObjectDeployment)
	largest := []byte(`{"a":"` + strings.Repeat("x", MaxObject-8) + `"}`)
	var last Object
	for i := 0; m.View().Size() <= MaxSize; i++ { // lower levels have no limit
		last = newObject(ObjectConfigMap, "shop", fmt.Sprint("large-", i))
		last.Manifest = largest
		last = stored(t, m, last)
	}
	must(t, m, RaiseFeatureLevel{Level: LevelWorkloads})

	one := putObjects(newObject(ObjectConfigMap, "shop", "one-more"))
	for _, c := range []Command{one, creation("bare", "ams")} {
		r := m.View().Gate(c)
		require.Equal(t, "the mesh's state is full: this would exceed its limit of 64 MiB by 609 KiB", r.Reason)
		require.Contains(t, r.Cure, "delete ConfigMaps")
		require.Equal(t, r, m.Apply(c))
	}
	next := newObject(ObjectPod, "shop", "web-1")
	next.Owner = owner.Key()
	must(t, m, putObjects(owner, next))
	must(t, m, replica)
	must(t, m, Reserve{Migration: "m", Pod: replica.Name, Source: "ams", Target: "fra", Epoch: 1})
	must(t, m, Abort{Migration: "m"})

	var snapshot bytes.Buffer
	require.NoError(t, m.Snapshot(&snapshot))
	require.InEpsilon(t, m.View().Size(), snapshot.Len(), 0.01)
	restored := New()
	require.NoError(t, restored.Restore(&snapshot))
	require.Equal(t, m.View().Size(), restored.View().Size())

	must(t, m, deletion(last))
	must(t, m, one)
	for _, o := range m.View().Objects("") {
		must(t, m, deletion(o))
	}
	must(t, m, DeletePod{replica.Name, replica.UID})
	require.Equal(t, empty, m.View().Size())
}
