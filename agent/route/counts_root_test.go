//go:build root

package route

import (
	"net"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHeldPacketsAreCounted(t *testing.T) {
	w := newWorld(t, "ams")
	ams := w.sites[0]
	w.set(map[int]string{5: "ams"})
	ams.pod(5, true)
	var conn *net.UDPConn
	require.NoError(t, inside(ams.r.ns, func() (err error) {
		conn, err = net.ListenUDP("udp4", nil)
		return err
	}))
	defer conn.Close()
	send := func(packets int) {
		for range packets {
			_, err := conn.WriteToUDPAddrPort([]byte("x"), netip.AddrPortFrom(podAddr(5), flowPort))
			require.NoError(t, err)
		}
	}

	send(20)
	require.NoError(t, ams.r.Release(uidOf(5)))
	require.Equal(t, HoldCounts{Delivered: 20}, ams.r.HoldCounts(), "held from its creation")

	send(7)
	require.NoError(t, ams.r.Hold(uidOf(5)))
	send(2)
	require.NoError(t, ams.r.Hold(uidOf(5)))
	send(3)
	require.NoError(t, ams.r.Release(uidOf(5)))
	require.NoError(t, ams.r.Release(uidOf(5)))
	require.Equal(t, HoldCounts{Delivered: 25}, ams.r.HoldCounts(), "packets between holds do not count")

	require.NoError(t, ams.r.Hold(uidOf(5)))
	send(4)
	_, err := ams.r.Drop(uidOf(5))
	require.NoError(t, err)
	require.Equal(t, HoldCounts{Delivered: 25, Dropped: 4}, ams.r.HoldCounts())
}
