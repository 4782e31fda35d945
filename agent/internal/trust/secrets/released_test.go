package secrets

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/test/fixture"
	"github.com/drover-mesh/drover/transport"
)

func TestReleasedSecretOpensWithItsRotatedKey(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		identity := filepath.Join(dir, "ams/etc/drover/identity")
		require.NotEmpty(t, fixture.Decode[[]transport.SharedKey](t, fixture.Read(t, identity, "keyring.json")))
		id, err := transport.LoadIdentity(identity)
		require.NoError(t, err)
		found, err := quorum.Inspect(filepath.Join(dir, "ams/var/lib/drover/raft"), slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		ring, err := keysOf(id, found.View)
		require.NoError(t, err)
		require.Len(t, ring, 2)
		secret, _ := found.View.Object(state.ObjectKey{Kind: state.ObjectSecret, Namespace: "default", Name: "login"})
		values, err := ring[0].open("default", "login", secret.Manifest, all)
		require.NoError(t, err)
		require.Equal(t, map[string][]byte{"PASSWORD": []byte("tulip")}, values)
	})
}
