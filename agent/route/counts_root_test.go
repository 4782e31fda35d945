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

	const hostsOwn = 20 // the host sends a few IPv6 multicast packets through a new device

	send(100)
	require.NoError(t, ams.r.Release(uidOf(5)))
	require.InDelta(t, 100, ams.r.HoldCounts().Delivered, hostsOwn, "held from its creation")

	send(100)
	require.NoError(t, ams.r.Hold(uidOf(5)))
	send(50)
	require.NoError(t, ams.r.Hold(uidOf(5)))
	send(50)
	require.NoError(t, ams.r.Release(uidOf(5)))
	require.NoError(t, ams.r.Release(uidOf(5)))
	before := ams.r.HoldCounts()
	require.InDelta(t, 200, before.Delivered, hostsOwn, "packets between holds do not count")

	require.NoError(t, ams.r.Hold(uidOf(5)))
	send(100)
	lost, err := ams.r.Drop(uidOf(5))
	require.NoError(t, err)
	require.InDelta(t, 100, lost, hostsOwn)
	require.Equal(t, HoldCounts{Delivered: before.Delivered, Dropped: uint64(lost)}, ams.r.HoldCounts())
}
