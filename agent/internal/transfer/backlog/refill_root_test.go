//go:build root

package backlog

import (
	"crypto/rand"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func TestRefilledConnectionsAreAcceptedAsTheyWere(t *testing.T) {
	t.Setenv("GODEBUG", "multipathtcp=0")
	runtime.LockOSThread() // never unlocked: the thread and its namespace end with the test
	require.NoError(t, unix.Unshare(unix.CLONE_NEWNET))
	out, err := exec.Command("sh", "-ec", `ip link set lo up; ip link add eth0 type veth peer eth1; ip link set eth0 up; ip link set eth1 up
ip addr add 192.0.2.1/24 dev eth0; ip addr add 2001:db8::1/64 dev eth0 nodad`).CombinedOutput()
	require.NoError(t, err, "%s", out)
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{Port: 80})
	require.NoError(t, err)
	defer listener.Close()
	file, err := listener.File()
	require.NoError(t, err)
	defer file.Close()
	fd := int(file.Fd())
	buffer, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF)
	require.NoError(t, err)

	var all []Outside
	for i, size := range []int{0, 5, 1 << 20, 0, 70_000} {
		server := netip.MustParseAddr([]string{"192.0.2.1", "2001:db8::1"}[i%2])
		o := Outside{Client: netip.AddrPortFrom(server.Next(), uint16(4000+i)), Server: netip.AddrPortFrom(server, 80), Data: make([]byte, size)}
		o.Handshake = Handshake{ClientSequence: 1<<32 - 3, ServerSequence: 7, Shutdown: i > 1, Window: 64000, MSS: 1400}
		if i != 1 {
			o.SACK, o.Scaling, o.ClientScale, o.ServerScale, o.Timestamps, o.ClientTime, o.ServerTime = true, true, 6, 9, true, 1000, 1<<31+5
		}
		rand.Read(o.Data)
		all = append(all, o)
	}
	var r Reader
	defer r.Close()
	require.NoError(t, r.Refill([]int{fd}, all, func() (map[[2]netip.AddrPort]uint32, error) {
		unread := map[[2]netip.AddrPort]uint32{}
		sockets, err := netlink.SocketDiagTCP(unix.AF_INET6)
		end := func(ip net.IP, port uint16) netip.AddrPort {
			addr, _ := netip.AddrFromSlice(ip)
			return netip.AddrPortFrom(addr.Unmap(), port)
		}
		for _, s := range sockets {
			unread[[2]netip.AddrPort{end(s.ID.Source, s.ID.SourcePort), end(s.ID.Destination, s.ID.DestinationPort)}] = s.RQueue
		}
		return unread, err
	}))
	after, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF)
	require.NoError(t, err)
	require.Equal(t, buffer, after)

	waiting, err := r.TCP(fd)
	require.NoError(t, err)
	require.Len(t, waiting, len(all))
	for i, want := range all {
		got := waiting[i].Handshake
		if want.Timestamps {
			require.Less(t, got.ServerTime-want.ServerTime, uint32(time.Minute.Milliseconds()), "the server's clock continues")
		}
		got.ServerTime, got.RTT = want.ServerTime, want.RTT
		require.Equal(t, want.Handshake, got)

		conn, err := listener.Accept()
		require.NoError(t, err)
		require.Equal(t, want.Client.String(), conn.RemoteAddr().String())
		data := make([]byte, len(want.Data))
		_, err = io.ReadFull(conn, data)
		require.NoError(t, err)
		require.Equal(t, want.Data, data)
		defer conn.Close()
	}

	// A move deletes the device while the frozen pod still has its sockets. The kernel waits for whatever refers to it.
	deleting := exec.Command("ip", "link", "del", "eth0")
	require.NoError(t, deleting.Start())
	deleted := make(chan error, 1)
	go func() { deleted <- deleting.Wait() }()
	select {
	case err := <-deleted:
		require.NoError(t, err)
	case <-time.After(15 * time.Second):
		t.Error("the connections keep their device from being deleted")
	}
}
