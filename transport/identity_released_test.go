package transport

import (
	"crypto/tls"
	"net"
	"os/exec"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The release wrote these identities, see docs/compatibility.md. Their certificates expire, so the test runs in
// virtual time, on a day when they were valid.
func TestIdentitiesOfTheReleaseWork(t *testing.T) {
	dir := t.TempDir()
	out, err := exec.CommandContext(t.Context(), "tar", "-xp", "-C", dir, "-f", "../test/upgrade/testdata/786edb9/identities.tar.gz").CombinedOutput()
	require.NoError(t, err, "%s", out)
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
	notRevoked := func(subject) string { return "" }
	accepted := make(chan error, 1)
	go func() {
		defer far.Close()
		accepted <- tls.Server(far, server.tlsConfig(client.Node, notRevoked)).HandshakeContext(t.Context())
	}()
	require.NoError(t, tls.Client(near, client.tlsConfig(server.Node, notRevoked)).HandshakeContext(t.Context()))
	require.NoError(t, <-accepted)
}
