package transport_test

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/transport"
)

func TestANodeIsReachedIfEitherAddressIsRight(t *testing.T) {
	m := newMesh(t, "ams", "fra", "shop")
	right, wrong := m.start(m.config("fra")).Addr(), m.start(m.config("shop")).Addr()
	registered, config := right, m.config("ams")
	config.Registered = func(string) netip.AddrPort { return registered }
	ams := m.start(config)

	m.route("fra", wrong)
	require.NoError(t, ams.Probe(t.Context(), "fra"), "gossip is wrong")
	registered = wrong
	require.Error(t, ams.Probe(t.Context(), "fra"))
	m.route("fra", right)
	require.NoError(t, ams.Probe(t.Context(), "fra"), "the node has a new address")
}

func TestAJoiningHostSavesTheServers(t *testing.T) {
	f := found(t, func(f *founded, c *transport.Conn, r transport.EnrolRequest) transport.EnrolAnswer {
		a := f.admit(c, r)
		a.Settings.Servers = []transport.Server{{Name: "ams"}}
		return a
	})
	a, err := transport.Join(t.Context(), f.config())
	require.NoError(t, err)
	dir := filepath.Join(t.TempDir(), "identity")
	require.NoError(t, a.Write(dir))
	saved, err := os.ReadFile(filepath.Join(dir, transport.ServersFile))
	require.NoError(t, err)
	require.JSONEq(t, `[{"name":"ams"}]`, string(saved))
}

func TestAStreamThatIsNotAdmittedIsRefused(t *testing.T) {
	m := newMesh(t, "ams", "shop")
	config := m.config("ams")
	config.Admit = func(string, transport.Kind) error { return os.ErrPermission }
	echo(t, m.start(config), transport.API)
	conn, err := m.start(m.config("shop")).Dial(t.Context(), "ams", transport.API)
	if err == nil {
		defer conn.Close()
		err = roundTrip(conn, "hello")
	}
	require.ErrorIs(t, err, transport.ErrRefused)
}
