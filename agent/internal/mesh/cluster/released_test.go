package cluster

import (
	"log/slog"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/fixture"
	"github.com/drover-mesh/drover/transport"
)

func TestReleasedListsOpen(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		assertListOpens[netip.AddrPort](t, filepath.Join(dir, "fra/var/lib/drover/peers.json"))
		assertListOpens[state.Enrolment](t, filepath.Join(dir, "fra/var/lib/drover/revoked.json"))
		assertListOpens[transport.Place](t, filepath.Join(dir, "fra/var/lib/drover/keyservers.json"))
		assertListOpens[transport.Server](t, filepath.Join(dir, "fra/etc/drover/identity", transport.ServersFile))
		assert.FileExists(t, filepath.Join(dir, "ams/etc/drover/identity", bootstrapMark))
	})
}

func assertListOpens[T comparable](t *testing.T, file string) {
	t.Helper()
	list := LoadPersisted[T](file, 1<<20, "", slog.New(slog.DiscardHandler)).List()
	assert.NotEmpty(t, list, file)
	fixture.AssertEncodesTo(t, file, list)
}
