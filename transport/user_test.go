package transport

import (
	"crypto/ed25519"
	"log/slog"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAUserGetsOnlyAnAPIStream(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "identity")
	require.NoError(t, Found(dir, "test", "ams"))
	id, err := LoadIdentity(dir)
	require.NoError(t, err)
	tr, err := Listen(Config{Addr: netip.MustParseAddrPort("127.0.0.1:0"), Identity: id, Log: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer tr.Close()
	tr.HandleUsers(func(u *UserSession) {
		if _, err := u.Accept(); err == nil {
			_, _ = u.Accept() // waits for the end
		}
	})
	d := UserDialer{Key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), Authorities: id.roots, Address: tr.Addr().String(), Node: "ams"}
	for _, kind := range []Kind{Raft, API, Move, Enrol, Follow} {
		tr.Listener(kind)
		_, err := d.dial(t.Context(), alpn, kind)
		require.Error(t, err, "%s, as a node", kind)
		conn, err := d.dial(t.Context(), userALPN, kind)
		require.Equal(t, kind == API, err == nil, "%s: %v", kind, err)
		if err == nil {
			require.NoError(t, conn.Close())
		}
	}
}
