//go:build root

package wan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// QUIC hands the kernel batches of packets. Dropping a batch as one would make losses rarer and longer than configured.
func TestLossHitsSinglePacketsOfABatch(t *testing.T) {
	const batch, size = 30, 1000
	r, a, _ := pair(t, Conditions{Loss: 0.5})
	conn := a.udp(t, "10.77.1.1:9", "10.77.2.1:9")
	raw, err := conn.SyscallConn()
	require.NoError(t, err)
	require.NoError(t, raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_SEGMENT, size) }))
	require.NoError(t, err)
	_, err = conn.Write(make([]byte, batch*size))
	require.NoError(t, err)
	require.Eventually(t, func() bool { return link(t, r.Links(), "a", "b").Counters.Sent.Packets == batch }, time.Minute, ms)
	require.InDelta(t, batch/2, link(t, r.Links(), "a", "b").Counters.Lost.Packets, batch/3)
}
