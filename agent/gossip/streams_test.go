package gossip

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"
)

func TestStreamsWithoutTheKeyAreLimited(t *testing.T) {
	var config *memberlist.Config
	m := start(t, "ams", "127.0.0.1:0", 1, nil, func(c *Config) {
		c.tune = func(c *memberlist.Config) { config, c.TCPTimeout = c, time.Hour }
	})
	dial := func(source int) net.Conn {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(1+source))}}
		c, err := d.DialContext(t.Context(), "tcp", m.Bind().String())
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		require.NoError(t, c.SetDeadline(time.Now().Add(20*time.Second)))
		return c
	}
	refused := func(source int) {
		_, err := dial(source).Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
	}
	var held []net.Conn
	for source := range maxStreams / maxSourceStreams {
		for range maxSourceStreams {
			held = append(held, dial(source))
		}
		refused(source)
	}
	refused(maxStreams)

	const encrypted = 10 // memberlist's type of message; a length of 16 MiB follows
	_, _ = held[0].Write(append([]byte{encrypted, 1, 0, 0, 0}, make([]byte, maxStreamBytes)...))
	for _, c := range held[1:] {
		require.NoError(t, c.Close())
	}
	l := config.Transport.(*transport).streams
	require.Eventually(t, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.open) == 0
	}, 20*time.Second, time.Millisecond, "closed and oversized streams free their places")
}
