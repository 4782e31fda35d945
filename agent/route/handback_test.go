//go:build root

package route

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// An aborted move, under load from everywhere: its packets come back ahead of new ones, and each once.
func TestHandBackLosesNothingAndKeepsOrder(t *testing.T) {
	for _, sender := range []string{"ams", "fra", "nyc", "client", "host of fra", "nyc" + overIPv6, "host of fra" + overIPv6} {
		t.Run(sender, func(t *testing.T) {
			m := newMover(t, sender)
			require.NoError(t, m.cut.Divert())
			require.NoError(t, m.cut.ShutEgress())
			pause(100 * time.Millisecond)
			m.undo()
			require.NoError(t, m.ams.r.Release(uidOf(5)))
			m.flow.more(100)
			m.fra.remove(5)
			m.flow.more(100)
			m.flow.whole()
			require.Zero(t, m.looped())
		})
	}
}

// undo gives the pod back what is held at the target.
func (m *mover) undo() {
	m.t.Helper()
	away, err := m.cut.CallBack()
	require.NoError(m.t, err)
	require.True(m.t, away)
	pause(50 * time.Millisecond) // others come to the source meanwhile
	held, err := m.fra.r.HandBack(uidOf(5), "ams")
	require.NoError(m.t, err)
	require.NotEmpty(m.t, held)
	for _, p := range held {
		require.Equal(m.t, podMAC(podAddr(5)), net.HardwareAddr(p[vnetHeader:][:6]))
	}
	var wire bytes.Buffer
	require.NoError(m.t, held.Write(&wire))
	held, err = ReadPackets(&wire)
	require.NoError(m.t, err)
	require.NoError(m.t, m.cut.OpenEgress())
	require.NoError(m.t, m.ams.r.Deliver(uidOf(5), held))
}

// A connection with data under way both ways, in segments larger than any packet, goes on where it was: it is not reset, and every
// byte is there.
func TestHandBackKeepsConnections(t *testing.T) {
	for _, to := range podAddrs(5) {
		t.Run(to.String(), func(t *testing.T) { newMover(t, "nyc").keepsConnection(to) })
	}
}

func (m *mover) keepsConnection(to netip.Addr) {
	t := m.t
	m.from.echo(80)
	peer := m.nyc.place
	conn := peer.dial("tcp", to, 80)
	resets := peer.counter("Tcp EstabResets")
	const size = 4 << 20
	data := bytes.Repeat([]byte("0123456789abcdef"), size/16)
	sent := make(chan error, 1)
	go func() { _, err := conn.Write(data); sent <- err }()
	got := make([]byte, size)
	read := func(from, to int) {
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(30*time.Second)))
		for from < to {
			n, err := conn.Read(got[from:to])
			require.NoError(t, err)
			from += n
		}
	}
	read(0, size/4)
	someHeld := m.fra.forwards(10)
	require.NoError(t, m.cut.Divert())
	require.NoError(t, m.cut.ShutEgress())
	require.Eventually(t, someHeld, time.Minute, time.Millisecond, "some are held")
	m.undo()
	require.NoError(t, m.ams.r.Release(uidOf(5)))
	read(size/4, size)
	require.NoError(t, <-sent)
	require.True(t, bytes.Equal(data, got))
	require.Equal(t, resets, peer.counter("Tcp EstabResets"))
	m.flow.complete()
}

func TestHandBackOfNothing(t *testing.T) {
	m := newMover(t, "nyc")
	away, err := m.cut.CallBack()
	require.NoError(t, err)
	require.False(t, away, "it was never diverted")
	_, err = m.fra.r.HandBack(uidOf(5), "xxx")
	require.ErrorContains(t, err, "no peer")
	held, err := m.fra.r.HandBack(uidOf(5), "ams")
	require.NoError(t, err)
	require.Empty(t, held)
	held, err = m.fra.r.HandBack("nobody", "ams")
	require.NoError(t, err)
	require.Empty(t, held)
	m.flow.complete()
}

// A release hands over more at once than a receive buffer of the usual size takes.
func TestRoomForWhatWasHeld(t *testing.T) {
	w := newWorld(t, "ams", "fra")
	ams, fra := w.sites[0], w.sites[1]
	w.set(map[int]string{5: "ams", 6: "fra"})
	p5, p6 := ams.pod(5, true), fra.pod(6, false)
	var in *net.UDPConn
	p5.inside(func() (err error) {
		in, err = net.ListenUDP("udp4", &net.UDPAddr{Port: flowPort})
		return err
	})
	defer in.Close()
	size := receiveBuffer(t, in)
	const datagrams = 3000
	out := p6.dial("udp4", podAddr(5), flowPort)
	for range datagrams {
		_, err := out.Write(make([]byte, 200))
		require.NoError(t, err)
	}
	room, err := ams.r.MakeRoom(uidOf(5), []int{os.Getpid()})
	require.NoError(t, err)
	require.Greater(t, receiveBuffer(t, in), size)
	require.NoError(t, ams.r.Release(uidOf(5)))
	require.NoError(t, in.SetReadDeadline(time.Now().Add(30*time.Second)))
	for n := range datagrams {
		_, err := in.Read(make([]byte, 200))
		require.NoError(t, err, n)
	}
	require.NoError(t, room.Close(t.Context(), 30*time.Second))
	require.Equal(t, size, receiveBuffer(t, in))
}

func TestAPodCanBindAPortAgainWhileItsBuffersAreLarge(t *testing.T) {
	w := newWorld(t, "ams")
	ams := w.sites[0]
	w.set(map[int]string{5: "ams"})
	p5 := ams.pod(5, false)
	var in *net.UDPConn
	listen := func() (err error) {
		in, err = net.ListenUDP("udp4", &net.UDPAddr{Port: flowPort})
		return err
	}
	p5.inside(listen)
	room, err := ams.r.MakeRoom(uidOf(5), []int{os.Getpid()})
	require.NoError(t, err)
	require.NoError(t, in.Close())
	p5.inside(listen)
	defer in.Close()
	require.NoError(t, room.Close(t.Context(), 30*time.Second))
}

func TestABufferSizeThatThePodSetsMeanwhileStays(t *testing.T) {
	w := newWorld(t, "ams")
	ams := w.sites[0]
	w.set(map[int]string{5: "ams"})
	var in *net.UDPConn
	ams.pod(5, false).inside(func() (err error) {
		in, err = net.ListenUDP("udp4", &net.UDPAddr{Port: flowPort})
		return err
	})
	defer in.Close()
	room, err := ams.r.MakeRoom(uidOf(5), []int{os.Getpid()})
	require.NoError(t, err)
	require.NoError(t, in.SetReadBuffer(12345))
	require.NoError(t, room.Close(t.Context(), 30*time.Second))
	require.Equal(t, 2*12345, receiveBuffer(t, in))
}

func receiveBuffer(t *testing.T, conn *net.UDPConn) (size int) {
	t.Helper()
	raw, err := conn.SyscallConn()
	require.NoError(t, err)
	var failed error
	require.NoError(t, raw.Control(func(fd uintptr) { size, failed = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF) }))
	require.NoError(t, failed)
	return size
}

// The host sends frames of its own to a new device, such as multicast listener reports. None may displace a held packet.
func TestHandBackIgnoresTheHostsOwnFrames(t *testing.T) {
	m := newMover(t, "nyc")
	for range 20 { // a frame has to fall between two system calls
		require.NoError(t, m.cut.Divert())
		require.NoError(t, m.cut.ShutEgress())
		require.Eventually(t, m.fra.forwards(10), time.Minute, time.Millisecond, "some are held")
		m.fra.whileMulticasting(5, m.undo)
		require.NoError(t, m.ams.r.Release(uidOf(5)))
		m.flow.more(100)
		m.fra.remove(5)
		m.fra.pod(5, true)
	}
	m.flow.complete()
}

// forwards returns whether the site has forwarded over n packets from now on.
func (s *site) forwards(n int) func() bool {
	before := s.counter("Ip ForwDatagrams")
	return func() bool { return s.counter("Ip ForwDatagrams") > before+n }
}

// whileMulticasting sends multicast frames to pod i as fast as it can, until f returns.
func (s *site) whileMulticasting(i int, f func()) {
	s.t.Helper()
	ep, err := s.r.endpoint(uidOf(i))
	require.NoError(s.t, err)
	out, err := openTap(s.ns, ep.device, bpf.RetConstant{Val: 0})
	require.NoError(s.t, err)
	defer out.close()
	frame := slices.Concat(make([]byte, vnetHeader), []byte{0x33, 0x33, 0, 0, 0, 0x16}, gatewayMAC(), make([]byte, 48))
	ctx, stop := context.WithTimeout(s.t.Context(), time.Minute)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer stop()
	sending.Go(func() {
		for ctx.Err() == nil {
			assert.NoError(s.t, out.write(Packets{frame}))
		}
	})
	f()
}
