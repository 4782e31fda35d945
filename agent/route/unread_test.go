//go:build root

package route

import (
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// What a pod has not read it reads at the target, from whom it came, and at its source if it stays there.
func TestUnreadDatagramsGoWithThePod(t *testing.T) {
	w := newWorld(t, "ams", "fra")
	ams, fra := w.sites[0], w.sites[1]
	w.set(map[int]string{5: "ams", 6: "fra"})
	at, sender := ams.pod(5, false), fra.pod(6, false)
	listen := func(p *place) (conn net.PacketConn) {
		p.inside(func() (err error) { conn, err = net.ListenPacket("udp", ":5353"); return err })
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	here := listen(at)
	type message struct{ from, text string }
	var sent []message
	for i, text := range []string{"one", "two!", "", "four"} {
		out := sender.dial("udp", podAddrs(5)[i%2], 5353)
		_, err := out.Write([]byte(text))
		require.NoError(t, err)
		sent = append(sent, message{netip.MustParseAddrPort(out.LocalAddr().String()).String(), text})
	}
	own := at.dial("udp", podAddr(5), 5353)
	_, err := own.Write([]byte("to itself"))
	require.NoError(t, err)
	var unread Packets
	require.Eventually(t, func() bool {
		unread, err = ams.r.Unread(uidOf(5), []int{os.Getpid()})
		return err == nil && len(unread) == len(sent)+1
	}, time.Minute, time.Millisecond)

	read := func(conn net.PacketConn) (got []message) {
		buf := make([]byte, 100)
		for range sent {
			require.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
			n, from, err := conn.ReadFrom(buf)
			require.NoError(t, err)
			a := netip.MustParseAddrPort(from.String())
			got = append(got, message{netip.AddrPortFrom(a.Addr().Unmap(), a.Port()).String(), string(buf[:n])})
		}
		return got
	}
	require.Equal(t, sent, read(here))
	there := listen(fra.pod(5, true))
	require.NoError(t, fra.r.Deliver(uidOf(5), unread))
	require.Equal(t, sent, read(there))
	rest, err := fra.r.DeliverOwn(t.Context(), uidOf(5), unread, func() []int { return []int{os.Getpid()} })
	require.NoError(t, err)
	require.Len(t, rest, len(sent))
	sent = []message{{own.LocalAddr().String(), "to itself"}}
	require.Equal(t, sent, read(there))
}

func TestUnreadDatagramsReachASocketThatHasSinceConnected(t *testing.T) {
	w := newWorld(t, "ams", "fra")
	fra := w.sites[1]
	w.set(map[int]string{5: "ams", 6: "ams"})
	arriving := fra.pod(5, true)
	for _, other := range podAddrs(6) {
		earlier, peer := netip.AddrPortFrom(other, 7), netip.AddrPortFrom(other, 9)
		conn := arriving.dial("udp", other, 9).(*net.UDPConn)
		local := netip.MustParseAddrPort(conn.LocalAddr().String())
		unread := Packets{datagram(podAddr(5), earlier, local, []byte("earlier")), datagram(podAddr(5), peer, local, []byte("later"))}
		rest, err := fra.r.DeliverOwn(t.Context(), uidOf(5), unread, func() []int { return []int{os.Getpid()} })
		require.NoError(t, err)
		require.Equal(t, unread[1:], rest)
		require.NoError(t, fra.r.Deliver(uidOf(5), rest))
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
		for _, want := range []netip.AddrPort{earlier, peer} {
			_, from, err := conn.ReadFromUDPAddrPort(make([]byte, 100))
			require.NoError(t, err, want)
			require.Equal(t, want, from)
		}
	}
}
