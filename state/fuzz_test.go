package state

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

// A snapshot is refused without effect, or yields a state whose own snapshot can be restored.
func FuzzRestore(f *testing.F) {
	seed := New()
	for _, c := range append([]Command{
		SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")},
		RegisterNode{Node{Name: "ams", Site: "a"}},
		RegisterNode{Node{Name: "fra", Site: "f"}},
		CreatePod{Name: "p", UID: "u", Node: "ams", Containers: testContainers, Manifest: json.RawMessage(`{}`)},
	}, everyCommand()...) {
		seed.Apply(c)
		var b bytes.Buffer
		require.NoError(f, seed.Snapshot(&b))
		f.Add(b.Bytes())
	}
	f.Add([]byte(`{"version":1,"nodes":[{}],"pods":[{},{}],"migrations":[{}],"volumes":[{}],"objects":[{}],"outcomes":[{}],"freedAddresses":[""]}`))
	var empty bytes.Buffer
	require.NoError(f, New().Snapshot(&empty))
	f.Fuzz(func(t *testing.T, data []byte) {
		m := New()
		err := m.Restore(bytes.NewReader(data))
		var b bytes.Buffer
		require.NoError(t, m.Snapshot(&b))
		if err != nil {
			require.Equal(t, empty.String(), b.String())
		}
		require.NoError(t, New().Restore(&b))
	})
}
