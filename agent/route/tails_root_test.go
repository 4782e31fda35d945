//go:build root

package route

import (
	"context"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
)

// repeat watches pod i. The function that it returns has everything repeated that is due.
func (s *site) repeat(i int) func() {
	tails, err := s.r.WatchTails(uidOf(i))
	require.NoError(s.t, err)
	ctx, stop := context.WithCancel(s.t.Context())
	ticks, now := make(chan time.Time), time.Now() // time stands still, so the budget is not refilled
	var repeating sync.WaitGroup
	repeating.Go(func() { tails.Repeat(ctx, ticks) })
	s.t.Cleanup(func() { stop(); repeating.Wait() })
	return func() {
		for range 4 {
			ticks <- now
		}
	}
}

// neverRetransmit leaves only copies to repair the losses of new connections.
func (p *place) neverRetransmit() {
	p.sysctl("ipv4/tcp_early_retrans", "0")
	p.patient()
	routes, err := p.nl.RouteList(nil, netlink.FAMILY_V6)
	require.NoError(p.t, err)
	for _, rt := range routes {
		if rt.Gw != nil {
			rt.RtoMin, rt.RtoMinLock = 60_000, true // ms
			require.NoError(p.t, p.nl.RouteReplace(&rt))
		}
	}
}

func write(t *testing.T, conn net.Conn, text string) {
	t.Helper()
	_, err := io.WriteString(conn, text)
	require.NoError(t, err)
}

func TestALostTailArrivesWithoutARetransmission(t *testing.T) {
	w := newWorld(t, "ams", "fra")
	ams, fra := w.sites[0], w.sites[1]
	w.set(map[int]string{5: "ams", 6: "fra", 7: "ams"})
	p5, p6, p7 := ams.pod(5, false), fra.pod(6, false), ams.pod(7, false)
	p6.echo(80)
	check := func(from *place, to netip.Addr, repeat func(), text string) {
		t.Helper()
		from.neverRetransmit()
		conn := from.dial("tcp", to, 80)
		lost := w.wan.counter("Ip InAddrErrors")
		w.wan.sysctl("ipv4/ip_forward", "0")
		write(t, conn, text)
		require.Greater(t, w.wan.settled("Ip InAddrErrors"), lost)
		w.wan.sysctl("ipv4/ip_forward", "1")
		repeat()
		require.NoError(t, conn.SetDeadline(time.Now().Add(20*time.Second)))
		echo, err := io.ReadAll(io.LimitReader(conn, int64(len(text))))
		require.NoError(t, err)
		require.Equal(t, text, string(echo))
		require.Zero(t, from.counter("Tcp RetransSegs"))
	}
	repeat := ams.repeat(5)
	for _, to := range podAddrs(6) { // from the pod, as at the target of a move
		check(p5, to, repeat, "hello")
		check(p5, to, repeat, strings.Repeat("large", 500))
	}
	fra.pod(5, false).echo(80)
	require.NoError(t, ams.cutover(5, fra).Divert())
	ams.remove(5)
	for _, to := range podAddrs(5) { // to the pod, as at the source
		check(p7, to, repeat, "hello")
	}
}

func TestOnlyTheTailsOfOpenConnectionsAreRepeated(t *testing.T) {
	w := newWorld(t, "ams", "fra")
	ams, fra := w.sites[0], w.sites[1]
	w.set(map[int]string{5: "ams", 6: "fra", 7: "ams"})
	p5, p6, p7 := ams.pod(5, false), fra.pod(6, false), ams.pod(7, false)
	p6.echo(80)
	for _, p := range []*place{p5, p6, p7} {
		p.neverRetransmit()
	}
	copies := func(repeat func()) int {
		const duplicates = "TcpExt DelayedACKLost" // segments that were received before
		before := p6.settled(duplicates)
		repeat()
		return p6.settled(duplicates) - before
	}
	p5.sysctl("ipv4/tcp_timestamps", "0") // or some copies would count as too old instead
	repeat, other := ams.repeat(5), ams.repeat(5)
	conn := p5.dial("tcp", podAddr(6), 80)
	for range 5 {
		ask(t, conn)
	}
	require.Equal(t, 1, copies(repeat), "only the last segment")
	require.Equal(t, 1, copies(other))
	require.Zero(t, copies(repeat), "a copy is not copied")

	ask(t, conn)
	require.NoError(t, conn.Close())
	ask(t, p5.dial("udp", podAddr(6), 80))
	ask(t, p7.dial("tcp", podAddr(6), 80))
	before := p6.settled("Ip InReceives")
	repeat()
	require.Equal(t, before, p6.settled("Ip InReceives"), "nor a closed connection, a datagram or another pod's segment")

	const size = 1000
	conn = p5.dial("tcp", podAddr(6), 80)
	require.LessOrEqual(t, copies(func() {
		for range 2 * tailBurst / size {
			write(t, conn, strings.Repeat("x", size))
			_, err := io.CopyN(io.Discard, conn, size)
			require.NoError(t, err)
			repeat()
		}
	}), tailBurst/size)
}
