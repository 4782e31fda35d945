package enroll

import (
	"crypto/ed25519"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// silentAt returns a request from a host that claims an address at which nothing replies, and what arrives there.
func silentAt(t *testing.T, e *Enroller, token transport.Token) (transport.EnrolRequest, state.UseToken, *net.UDPConn) {
	socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 2)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = socket.Close() })
	digest, err := transport.KeyDigest(make(ed25519.PublicKey, ed25519.PublicKeySize))
	require.NoError(t, err)
	r := transport.EnrolRequest{Node: "fra", Dialled: e.Self.Addr, Address: netip.MustParseAddrPort(socket.LocalAddr().String()), Nonce: make([]byte, 32)}
	return r, state.UseToken{ID: token.ID(), Hash: token.Hash(), Node: "fra", Key: digest, At: time.Now()}, socket
}

func TestKubernetesNodeBehindNATIsRefusedByName(t *testing.T) {
	w := newTestMesh(t)
	e := *w.ams.enroller
	e.Self.Addr = w.ams.Addr()
	r, use, _ := silentAt(t, &e, w.token(nil))
	r.Kubernetes = &state.KubernetesNode{}
	_, err := e.judge(t.Context(), requester{from: &net.UDPAddr{IP: net.IPv4(127, 0, 0, 3)}}, r, use)
	require.ErrorContains(t, err, "it is behind NAT: the mesh sees it as 127.0.0.3")
	require.Contains(t, api.AsError(err).Cure, "Kubernetes nodes can't be behind NAT yet")
}

func TestNobodyIsDialledWithoutAToken(t *testing.T) {
	w := newTestMesh(t)
	e := *w.ams.enroller
	e.Self.Addr = w.ams.Addr()
	r, use, socket := silentAt(t, &e, transport.NewToken(w.ams.identity.Fingerprint()))
	_, err := e.judge(t.Context(), requester{}, r, use)
	require.ErrorContains(t, err, "is not known to this mesh")
	require.NoError(t, socket.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
	_, err = socket.Read(make([]byte, 64))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
}
