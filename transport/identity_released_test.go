package transport

import (
	"crypto/tls"
	"net"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/fixture"
)

// The release wrote these identities, see docs/develop/compatibility.md. Their certificates expire, so the test runs in
// virtual time, on a day when they were valid.
func TestIdentitiesOfTheReleaseWork(t *testing.T) { fixture.Each(t, "identities", checkIdentities) }

func checkIdentities(t *testing.T, dir string) {
	load := func(t *testing.T, node string) *Identity {
		id, err := LoadIdentity(filepath.Join(dir, node))
		require.NoError(t, err)
		assert.Equal(t, node, id.Node)
		assert.Regexp(t, `^fixture-[0-9a-f]{8}$`, id.Mesh)
		return id
	}

	synctest.Test(t, func(t *testing.T) {
		ams, fra := load(t, "ams"), load(t, "fra")
		assert.Len(t, ams.GossipKey, 32)
		assert.Equal(t, ams.GossipKey, fra.GossipKey)
		time.Sleep(time.Until(ams.Expires.Add(-24 * time.Hour)))
		requireHandshake(t, ams, fra)

		// The released version's authority signs a new node, and the released version's nodes accept it.
		require.NoError(t, AddNode(dir, "nyc"))
		requireHandshake(t, load(t, "nyc"), ams)
	})
}

func requireHandshake(t *testing.T, client, server *Identity) {
	t.Helper()
	near, far := net.Pipe()
	defer near.Close()
	notRevoked := new(Transport)
	accepted := make(chan error, 1)
	go func() {
		defer far.Close()
		accepted <- tls.Server(far, server.tlsConfig(client.Node, notRevoked)).HandshakeContext(t.Context())
	}()
	require.NoError(t, tls.Client(near, client.tlsConfig(server.Node, notRevoked)).HandshakeContext(t.Context()))
	require.NoError(t, <-accepted)
}
