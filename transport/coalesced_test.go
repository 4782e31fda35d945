package transport

import (
	"bytes"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

func TestDatagramsThatComeTogetherAreReadApart(t *testing.T) {
	socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer socket.Close()
	require.NoError(t, socket.SetReadDeadline(time.Now().Add(time.Minute)))
	c := coalesce(socket, func() uint64 { return 0 })
	want := [][]byte{[]byte("one."), []byte("two."), []byte("end")}
	for range 2 { // senders
		sender, err := net.DialUDP("udp", nil, socket.LocalAddr().(*net.UDPAddr))
		require.NoError(t, err)
		defer sender.Close()
		raw, err := sender.SyscallConn()
		require.NoError(t, err)
		require.NoError(t, raw.Control(func(fd uintptr) {
			require.NoError(t, unix.SetsockoptInt(int(fd), unix.SOL_UDP, unix.UDP_SEGMENT, len(want[0])))
		}))
		for _, all := range [][]byte{nil, append([]byte("one."), bytes.Join(want, nil)...)} { // the duplicate is dropped
			_, err = sender.Write(all)
			require.NoError(t, err)
		}
		var got [][]byte
		for _, together := range []int{2, 1} {
			messages := []ipv4.Message{{Buffers: [][]byte{make([]byte, 99)}}, {Buffers: [][]byte{make([]byte, 99)}}}
			n, err := c.ReadBatch(messages, 0)
			require.NoError(t, err)
			require.Equal(t, together, n)
			for _, m := range messages[:n] {
				require.Equal(t, sender.LocalAddr().String(), m.Addr.String())
				got = append(got, m.Buffers[0][:m.N])
			}
		}
		require.Equal(t, want, got)
	}
}
