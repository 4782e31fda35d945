//go:build root

package wan

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime"
	"sort"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// namespace runs functions on a thread of its own in a network namespace of its own.
type namespace struct {
	path string
	work chan func()
}

func newNamespace(t testing.TB) *namespace {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Fatal("needs root: run make test")
	}
	n := &namespace{work: make(chan func())}
	ready := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the namespace ends with the thread
		_, err := netns.New()
		n.path = fmt.Sprintf("/proc/%d/task/%d/ns/net", os.Getpid(), unix.Gettid())
		ready <- err
		for f := range n.work {
			f()
		}
	}()
	require.NoError(t, <-ready)
	t.Cleanup(func() { close(n.work) })
	return n
}

func (n *namespace) do(f func()) {
	done := make(chan struct{})
	n.work <- func() { defer close(done); f() }
	<-done
}

// pair is two sites, 10.77.1.1 and 10.77.2.1, fd77::1:1 and fd77::2:1.
func pair(t testing.TB, c Conditions) (r *Router, a, b *namespace) {
	t.Helper()
	var sites []Site
	var spaces []*namespace
	for i, name := range []string{"a", "b"} {
		ns := newNamespace(t)
		v4 := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 77, byte(i + 1), 1}), 32)
		v6 := netip.PrefixFrom(netip.MustParseAddr(fmt.Sprintf("fd77::%d:1", i+1)), 128)
		tun, err := OpenDevice(Device{NetNS: ns.path, Name: "wan0", MTU: 1500, Addresses: []netip.Prefix{v4, v6},
			Routes: []Route{{To: netip.MustParsePrefix("10.77.0.0/16")}, {To: netip.MustParsePrefix("fd77::/64")}}})
		require.NoError(t, err)
		sites = append(sites, Site{Name: name, Device: tun, Prefixes: []netip.Prefix{v4, v6}})
		spaces = append(spaces, ns)
	}
	r, err := NewRouter(Config{Conditions: c, Seed: 7, Log: slog.New(slog.NewTextHandler(t.Output(), nil))}, sites)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	return r, spaces[0], spaces[1]
}

// udp returns a socket of the namespace, connected to the peer.
func (n *namespace) udp(t *testing.T, local, remote string) *net.UDPConn {
	t.Helper()
	var conn *net.UDPConn
	var err error
	n.do(func() {
		conn, err = net.DialUDP("udp", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(local)), net.UDPAddrFromAddrPort(netip.MustParseAddrPort(remote)))
	})
	require.NoError(t, err)
	raw, err := conn.SyscallConn()
	require.NoError(t, err)
	require.NoError(t, raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20) }))
	require.NoError(t, err, "a buffer for all that a test sends")
	t.Cleanup(func() { conn.Close() })
	return conn
}

func echo(conn *net.UDPConn) {
	b := make([]byte, 2048)
	for {
		n, err := conn.Read(b)
		if err != nil {
			return
		}
		conn.Write(b[:n]) //nolint:errcheck // the other end sees what is missing
	}
}

// roundTrips measures n round trips of small packets, sorted.
func roundTrips(t *testing.T, conn *net.UDPConn, n int) []time.Duration {
	t.Helper()
	var took []time.Duration
	b := make([]byte, 100)
	for range n {
		start := time.Now()
		_, err := conn.Write(b)
		require.NoError(t, err)
		require.NoError(t, conn.SetReadDeadline(start.Add(time.Minute)))
		_, err = conn.Read(b)
		require.NoError(t, err)
		took = append(took, time.Since(start))
	}
	sort.Slice(took, func(i, j int) bool { return took[i] < took[j] })
	return took
}

func TestRoundTripTime(t *testing.T) {
	for _, family := range [][2]string{{"10.77.1.1:7", "10.77.2.1:7"}, {"[fd77::1:1]:7", "[fd77::2:1]:7"}} {
		r, a, b := pair(t, Conditions{Delay: 25 * ms})
		go echo(b.udp(t, family[1], family[0]))
		conn := a.udp(t, family[0], family[1])
		took := roundTrips(t, conn, 40)
		t.Logf("%s: fastest %v, median %v, slowest %v", family[0], took[0], took[20], took[39])
		// Never early; and the fastest is late by less than 1 ms, but for what a busy machine adds to all.
		require.GreaterOrEqual(t, took[0], 50*ms)
		require.Less(t, took[0], 60*ms)

		longer := 40 * ms
		require.NoError(t, r.Change("b", "a", Change{Delay: &longer}))
		took = roundTrips(t, conn, 20)
		require.GreaterOrEqual(t, took[0], 65*ms)
		require.Less(t, took[0], 75*ms)
	}
}

func TestLossCutAndExactCounters(t *testing.T) {
	r, a, b := pair(t, Conditions{Loss: 0.05})
	from, to := a.udp(t, "10.77.1.1:9", "10.77.2.1:9"), b.udp(t, "10.77.2.1:9", "10.77.1.1:9")
	const n = 20000
	payload := make([]byte, 100)
	before := link(t, r.Links(), "a", "b").Counters
	received := make(chan int)
	go func() {
		count, buffer := 0, make([]byte, 200)
		for {
			size, err := to.Read(buffer)
			if err != nil || size == 1 {
				received <- count
				return
			}
			count++
		}
	}()
	send := func(b []byte) {
		_, err := from.Write(b)
		require.NoError(t, err)
	}
	counters := func() Counters { return link(t, r.Links(), "a", "b").Counters }
	for i := range n {
		send(payload)
		if i%100 == 99 { // never more in a device's queue than it holds
			require.Eventually(t, func() bool { return counters().Sent.Packets-before.Sent.Packets == uint64(i+1) }, time.Minute, 20*time.Microsecond)
		}
	}
	require.Eventually(t, func() bool { return counters().InFlight() == 0 }, time.Minute, ms)
	c := counters()
	require.EqualValues(t, n, c.Sent.Packets-before.Sent.Packets)
	require.EqualValues(t, n*128, c.Sent.Bytes-before.Sent.Bytes)
	require.InDelta(t, 0.05*n, float64(c.Lost.Packets), 4*32)
	require.Zero(t, c.Overflow.Packets+c.Cut.Packets)

	yes, no, none := true, false, 0.0
	require.NoError(t, r.Change("a", "b", Change{Cut: &yes, Loss: &none}))
	for range 10 {
		send(payload)
	}
	require.Eventually(t, func() bool { return counters().Cut.Packets == 10 }, time.Minute, ms)
	require.NoError(t, r.Change("a", "b", Change{Cut: &no}))
	send([]byte{0})
	require.EqualValues(t, c.Delivered.Packets-before.Delivered.Packets, <-received, "every packet counted as delivered was received")
}

// pump sends over one TCP connection for the time and returns the received rate in bits a second: that of all the time, and without
// the first quarter, when the window still opens.
func pump(t testing.TB, a, b *namespace, duration time.Duration) (all, steady float64) {
	t.Helper()
	begun := time.Now()
	var listener net.Listener
	var conn net.Conn
	var err error
	b.do(func() { listener, err = net.Listen("tcp4", "10.77.2.1:5001") })
	require.NoError(t, err)
	defer listener.Close()
	a.do(func() { conn, err = net.Dial("tcp4", "10.77.2.1:5001") })
	require.NoError(t, err)
	defer conn.Close()
	sink, err := listener.Accept()
	require.NoError(t, err)
	defer sink.Close()
	go func() {
		chunk := make([]byte, 256<<10)
		for {
			if _, err := conn.Write(chunk); err != nil {
				return
			}
		}
	}()
	warm := time.Now().Add(duration / 4)
	require.NoError(t, sink.SetReadDeadline(warm))
	first, _ := io.Copy(io.Discard, sink) // ends by the deadline
	start := time.Now()
	require.NoError(t, sink.SetReadDeadline(warm.Add(duration*3/4)))
	n, _ := io.Copy(io.Discard, sink)
	return float64(first+n) * 8 / time.Since(begun).Seconds(), float64(n) * 8 / time.Since(start).Seconds()
}

// achieves pumps until the rate is more than half of the link's: a busy machine may need several attempts. Never is it higher than that.
func achieves(t *testing.T, a, b *namespace, link Rate) {
	t.Helper()
	var best float64
	for range 8 {
		all, steady := pump(t, a, b, time.Second)
		t.Logf("link of %v: %.1f Mbit/s of TCP payload", link, steady/1e6)
		require.LessOrEqual(t, all, float64(link)*1.01)
		if best = max(best, steady); best > float64(link)/2 {
			return
		}
	}
	require.Greater(t, best, float64(link)/2)
}

func TestRate(t *testing.T) {
	r, a, b := pair(t, Conditions{Rate: 100e6, Delay: 5 * ms})
	achieves(t, a, b, 100e6)
	slower := Rate(10e6)
	require.NoError(t, r.Change("a", "b", Change{Rate: &slower}))
	achieves(t, a, b, 10e6)
}

// BenchmarkGigabit tells what the router carries: 800 Mbit/s and more on a machine that does nothing else.
func BenchmarkGigabit(bench *testing.B) {
	_, a, b := pair(bench, Conditions{Rate: 1e9, Delay: 10 * ms})
	for bench.Loop() {
		_, steady := pump(bench, a, b, 2*time.Second)
		bench.ReportMetric(steady/1e6, "Mbit/s")
	}
	bench.ReportMetric(0, "ns/op")
}
