package upgrade

import (
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/test/fixture"
)

// Most strings in the fixture are the names of their fields, see testdata/write/kubernetes.
func TestStoreOfAKubernetesNodeOpens(t *testing.T) {
	fixture.Each(t, "kubernetes", checkKubernetesStore)
}

func checkKubernetesStore(t *testing.T, dir string) {
	store := shim.Store(filepath.Join(dir, "store"))

	moved, err := store.CopyOf("Pod")
	require.NoError(t, err)
	fixture.AssertEncodesTo(t, store.Path("copies/move.m1/copy.json"), moved)
	assert.Equal(t, shim.MoveKey("m1"), moved.Key)
	assert.Equal(t, shim.Protected, moved.Phase)
	assert.Equal(t, "Pod", store.PodOf(moved))
	var kinds []shim.Kind
	for _, v := range moved.Volumes {
		kinds = append(kinds, v.Kind)
	}
	assert.Equal(t, []shim.Kind{shim.Disk, shim.Memory, shim.Claim, shim.Projected}, kinds)
	for key, phase := range map[string]shim.Phase{"arriving": shim.Arriving, "running": shim.Running, "left": shim.Left} {
		c, err := store.Copy(key)
		require.NoError(t, err)
		assert.Equal(t, phase, c.Phase)
	}

	container, found := store.ContainerByID("ID")
	require.True(t, found)
	fixture.AssertEncodesTo(t, store.Path("pods/Pod/Name.json"), container)
	containers, err := store.Containers("Pod")
	require.NoError(t, err)
	assert.Equal(t, map[string]shim.Container{"Name": container}, containers)

	addresses, err := store.AddressesInUse()
	require.NoError(t, err)
	assert.Equal(t, []netip.Addr{netip.MustParseAddr("10.88.0.2")}, addresses)
}
