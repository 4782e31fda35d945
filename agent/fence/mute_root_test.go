//go:build root

package fence

import (
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// wire is a host's network namespace with two pods. Each has a host-side device, and sends to the host.
type wire struct {
	t    *testing.T
	host netns.NsHandle
	mute *Mute
	hear net.PacketConn
}

func newWire(t *testing.T) *wire {
	w := &wire{t: t}
	w.host = newNamespace(t)
	w.mute = NewMute(int(w.host))
	w.within(w.host, func() {
		var err error
		w.hear, err = net.ListenPacket("udp4", ":4088")
		require.NoError(t, err)
	})
	t.Cleanup(func() { w.hear.Close() })
	return w
}

func newNamespace(t *testing.T) (ns netns.NsHandle) {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits
		err := unix.Unshare(unix.CLONE_NEWNET)
		if err == nil {
			ns, err = netns.Get()
		}
		done <- err
	}()
	require.NoError(t, <-done)
	t.Cleanup(func() { ns.Close() })
	return ns
}

// within runs f on a thread of that namespace.
func (w *wire) within(ns netns.NsHandle, f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		require.NoError(w.t, netns.Set(ns))
		f()
	}()
	<-done
}

// sender connects a pod through that host-side device, and returns a socket that sends from it.
func (w *wire) sender(device string, subnet byte) net.Conn {
	pod := newNamespace(w.t)
	at := func(last byte) *netlink.Addr {
		return &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(10, 9, subnet, last), Mask: net.CIDRMask(24, 32)}}
	}
	w.within(w.host, func() {
		veth := netlink.NewVeth(netlink.NewLinkAttrs())
		veth.Name, veth.PeerName, veth.PeerNamespace = device, "eth0", netlink.NsFd(int(pod))
		require.NoError(w.t, netlink.LinkAdd(veth))
		raise(w.t, device, at(1))
	})
	var conn net.Conn
	w.within(pod, func() {
		raise(w.t, "eth0", at(2))
		var err error
		conn, err = net.Dial("udp4", net.JoinHostPort(at(1).IP.String(), "4088"))
		require.NoError(w.t, err)
	})
	w.t.Cleanup(func() { conn.Close() })
	require.Eventually(w.t, func() bool { return !w.muted(conn) }, time.Minute, time.Millisecond, "the devices are up")
	return conn
}

func raise(t *testing.T, device string, addr *netlink.Addr) {
	link, err := netlink.LinkByName(device)
	require.NoError(t, err)
	require.NoError(t, netlink.AddrAdd(link, addr))
	require.NoError(t, netlink.LinkSetUp(link))
}

// passes reports whether a packet reaches the host, however late.
func (w *wire) passes(conn net.Conn) bool { return w.hears(w.send(conn), time.Minute) }

// muted reports whether a packet fails to reach the host, which normally takes microseconds.
func (w *wire) muted(conn net.Conn) bool { return !w.hears(w.send(conn), 50*time.Millisecond) }

// last sends packets until one is dropped. It returns the time just before the last delivered packet was sent, and just
// after the dropped one was.
func (w *wire) last(conn net.Conn) (passed, dropped time.Time) {
	for {
		before := time.Now()
		word, after := w.send(conn), time.Now()
		if !w.hears(word, time.Second) {
			return passed, after
		}
		passed = before
	}
}

func (w *wire) send(conn net.Conn) (word string) {
	word = time.Now().String()
	_, _ = conn.Write([]byte(word)) // a failed send counts as dropped
	return word
}

func (w *wire) hears(word string, patience time.Duration) bool {
	buf := make([]byte, 100)
	require.NoError(w.t, w.hear.SetReadDeadline(time.Now().Add(patience)))
	for { // earlier packets may arrive late
		n, _, err := w.hear.ReadFrom(buf)
		if err != nil || string(buf[:n]) == word {
			return err == nil
		}
	}
}

// kernelTick is an upper bound on the resolution of the kernel's timeouts.
const kernelTick = 20 * time.Millisecond

func TestMuteLetsPassWhileTheLeaseLasts(t *testing.T) {
	w := newWire(t)
	leased, other := w.sender("drv1", 1), w.sender("drv2", 2)
	require.NoError(t, w.mute.Add("web", "drv1"))
	require.True(t, w.muted(leased), "it fails closed: nothing has said that there is a lease")
	require.True(t, w.passes(other), "a pod without a policy isn't muted")

	require.NoError(t, w.mute.Pass([]string{"drv1"}, time.Hour))
	require.True(t, w.passes(leased))
	require.NoError(t, w.mute.Add("web", "drv1"), "again, while it passes")
	require.True(t, w.passes(leased))

	const lease = 400 * time.Millisecond
	begun := time.Now()
	require.NoError(t, w.mute.Pass([]string{"drv1"}, lease))
	done := time.Now()
	passed, dropped := w.last(leased) // nothing renews the lease meanwhile
	require.Less(t, passed.Sub(done), lease+kernelTick, "it sends after the lease")
	require.Greater(t, dropped.Sub(begun), lease-kernelTick, "it is muted before")
	require.True(t, w.muted(leased))
	require.True(t, w.passes(other))

	require.NoError(t, w.mute.Also("drv1", 0))
	require.True(t, w.muted(leased))
	require.NoError(t, w.mute.Also("drv1", time.Hour))
	require.NoError(t, w.mute.Also("drv1", time.Hour), "it may send already")
	require.True(t, w.passes(leased))
	require.NoError(t, w.mute.Pass([]string{"drv1"}, time.Minute), "a renewal takes the place of the one before")
	require.True(t, w.passes(leased))
	require.NoError(t, w.mute.Pass([]string{"drv1"}, 0))
	require.True(t, w.muted(leased))
}

// Each renewal replaces the element atomically, so a packet sent at that moment passes.
func TestMuteDropsNothingAtARenewal(t *testing.T) {
	w := newWire(t)
	leased := w.sender("drv1", 1)
	require.NoError(t, w.mute.Add("web", "drv1"))
	require.NoError(t, w.mute.Pass([]string{"drv1"}, time.Hour))
	stop, done := make(chan struct{}), make(chan error, 1)
	go func() {
		for {
			select {
			case <-stop:
				done <- nil
				return
			default:
				if err := w.mute.Pass([]string{"drv1"}, time.Hour); err != nil {
					done <- err
					return
				}
			}
		}
	}()
	for i := range 500 {
		require.True(t, w.passes(leased), "packet %d", i)
	}
	close(stop)
	require.NoError(t, <-done)
}

func TestMuteEndsWithItsPodAndTouchesNothingElse(t *testing.T) {
	w := newWire(t)
	conn := w.sender("drv1", 1)
	foreign, err := nftables.New(nftables.WithNetNSFd(int(w.host)))
	require.NoError(t, err)
	foreign.AddTable(&nftables.Table{Name: "mine", Family: nftables.TableFamilyNetdev})
	require.NoError(t, foreign.Flush())

	require.NoError(t, w.mute.Try())
	before, err := foreign.ListTables()
	require.NoError(t, err)
	require.Len(t, before, 1, "a try leaves nothing")
	require.NoError(t, w.mute.Remove("web"), "there is nothing yet")
	require.NoError(t, w.mute.Add("web", "drv1"))
	require.NoError(t, w.mute.Remove("web"))
	require.NoError(t, w.mute.Remove("web"))
	require.True(t, w.passes(conn))

	// The device is recreated, as after a failed start, and is blocked again.
	require.NoError(t, w.mute.Add("web", "drv1"))
	w.within(w.host, func() {
		link, err := netlink.LinkByName("drv1")
		require.NoError(t, err)
		require.NoError(t, netlink.LinkDel(link))
	})
	require.NoError(t, w.mute.Pass([]string{"drv1"}, time.Hour))
	conn = w.sender("drv1", 1)
	require.NoError(t, w.mute.Add("web", "drv1"))
	require.True(t, w.passes(conn))
	require.NoError(t, w.mute.Pass(nil, time.Hour))
	require.True(t, w.muted(conn))

	require.NoError(t, w.mute.Sweep())
	require.NoError(t, w.mute.Sweep())
	require.True(t, w.passes(conn))
	tables, err := foreign.ListTables()
	require.NoError(t, err)
	require.Len(t, tables, 1)
	require.Equal(t, "mine", tables[0].Name)
}

// A stopped fence can't freeze, but the kernel still blocks the pod's egress.
func TestMuteNeedsNoFence(t *testing.T) {
	p := newPod(t, hierarchies(t)[anyVersion(t)])
	f, w := startFence(t, t.TempDir()), newWire(t)
	conn := w.sender("drv1", 1)
	_, err := f.Lease(t.Context(), in(time.Hour))
	require.NoError(t, err)
	s, err := f.Hold(t.Context(), p.uid, p.dir)
	require.NoError(t, err)
	require.NoError(t, w.mute.Add(p.uid, "drv1"))
	require.NoError(t, w.mute.Pass([]string{"drv1"}, time.Hour))
	require.True(t, w.passes(conn))
	const lease = time.Second
	begun, end := time.Now(), in(lease)
	_, err = f.Lease(t.Context(), end)
	require.NoError(t, err)
	require.NoError(t, unix.Kill(s.Pid, unix.SIGSTOP))
	defer unix.Kill(s.Pid, unix.SIGCONT)
	require.NoError(t, w.mute.Pass([]string{"drv1"}, end.Left(Now())))
	_, dropped := w.last(conn)
	require.Greater(t, dropped.Sub(begun), lease-kernelTick)
	require.False(t, p.frozen(), "its fence is stopped")
	require.NoError(t, unix.Kill(s.Pid, unix.SIGCONT))
	require.Less(t, p.frozenBy(Now()), bound)
}
