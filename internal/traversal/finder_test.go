package traversal

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// pair returns two hidden nodes that have talked for a while, and a far and a near relay.
func pair(t *testing.T, random bool) (w *world, a, b, far, near *node) {
	w = newWorld(t)
	far, near = w.relay("far", 40*time.Millisecond), w.relay("near", 5*time.Millisecond)
	a, b = w.hidden("a", false), w.hidden("b", random)
	w.start()
	w.run(5*time.Second, a, b)
	return w, a, b, far, near
}

func TestHomeRoutersAllowADirectPath(t *testing.T) {
	w, a, b, _, _ := pair(t, false)
	require.Equal(t, Path{Node: "b", Direct: netip.AddrPortFrom(b.public, wireGuardPort), RTT: 80 * time.Millisecond}, w.path(a, b))
	require.Equal(t, Direct, w.path(b, a).Kind())
}

func TestRandomPortsTakeTheNearestRelay(t *testing.T) {
	w, a, b, _, _ := pair(t, true)
	for _, p := range []Path{w.path(a, b), w.path(b, a)} {
		require.Equal(t, Path{Node: p.Node, Relay: "near", Reason: "the NAT of b changes ports", RTT: 100 * time.Millisecond}, p)
	}
}

// Leases last 6 s, and QUIC waits 5 s.
func TestTrafficContinuesWithinTwoSeconds(t *testing.T) {
	for name, fault := range map[string]func(w *world, a, b, near *node){
		"a new public address":   func(_ *world, _, b, _ *node) { b.public = b.public.Next(); clear(b.flows) },
		"two new addresses":      func(_ *world, a, b, _ *node) { a.public, b.public = a.public.Next(), b.public.Next() },
		"a router forgets":       func(_ *world, _, b, _ *node) { clear(b.flows) },
		"the nearest relay dies": func(_ *world, _, _, near *node) { near.down = true },
		"the relays restart": func(w *world, _, _, _ *node) {
			for _, n := range w.nodes[:2] {
				n.relay.Set(Plan{})
				n.relay.Set(w.plan(n))
			}
		},
		"the direct path is cut": func(w *world, a, b, _ *node) {
			w.cut = func(x, y netip.Addr) bool { return x == a.public && y == b.public || x == b.public && y == a.public }
		},
	} {
		for _, random := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", random ports ", random), func(t *testing.T) {
				w, a, b, _, near := pair(t, random)
				require.Less(t, w.gap(a, b, func() { fault(w, a, b, near) }), 2*time.Second)
			})
		}
	}
}

// outages are long enough for a search to slow down. None is a multiple of greetEvery, where a slow search succeeds by chance.
var outages = []time.Duration{17 * time.Second, 33 * time.Second, 61 * time.Second, 149 * time.Second}

// A restored server has a new key, and each node learns it in its own time.
func TestARelayWithANewKeyCarriesAPairAtOnce(t *testing.T) {
	for _, outage := range outages {
		t.Run(outage.String(), func(t *testing.T) {
			w := newWorld(t)
			relay, a, b := w.relay("relay", 5*time.Millisecond), w.hidden("a", false), w.hidden("b", true)
			w.start()
			w.run(5*time.Second, a, b)
			w.newKey(relay)
			relay.relay.Set(w.plan(relay))
			a.finder.set(w.plan(a), w.now)
			w.run(outage, a, b)
			require.Less(t, w.gap(a, b, func() { b.finder.set(w.plan(b), w.now) }), 300*time.Millisecond)
		})
	}
}

func TestAPairWhoseRelayLeavesThePlanTakesTheNextNearest(t *testing.T) {
	w, a, b, _, near := pair(t, true)
	w.relay("between", 20*time.Millisecond)
	w.start()
	w.run(5*time.Minute, a, b)
	require.Less(t, w.gap(a, b, func() {
		a.finder.set(w.plan(a, near), w.now)
		b.finder.set(w.plan(b, near), w.now)
	}), 300*time.Millisecond)
	require.Equal(t, "between", w.path(a, b).Relay)
}

func TestAPairTakesTheFirstRelayThatComesBack(t *testing.T) {
	for _, outage := range outages {
		t.Run(outage.String(), func(t *testing.T) {
			w, a, b, far, near := pair(t, true)
			far.down, near.down = true, true
			w.run(outage, a, b)
			far.down = false
			w.run(2*greetEvery+time.Second, a, b) // the two relays take turns
			require.LessOrEqual(t, w.gap(a, b, func() {}), 100*time.Millisecond)
		})
	}
}

func TestAPathThatFailsInOneDirectionIsLeft(t *testing.T) {
	w, a, b, _, _ := pair(t, false)
	require.Less(t, w.gap(a, b, func() { w.cut = func(x, y netip.Addr) bool { return x == a.public && y == b.public } }), 3*time.Second)
}

func TestAPairReturnsToItsDirectPathWithoutALoss(t *testing.T) {
	w, a, b, _, _ := pair(t, false)
	whole := w.cut
	w.gap(a, b, func() { w.cut = func(x, y netip.Addr) bool { return w.at(x).Hidden && w.at(y).Hidden } })
	require.Equal(t, "their routers let no direct packet through", w.path(a, b).Reason)
	require.LessOrEqual(t, w.gap(a, b, func() { w.cut = whole }), 100*time.Millisecond)
	require.Equal(t, Direct, w.path(a, b).Kind())
	require.Equal(t, Direct, w.path(b, a).Kind())
}

func TestAnIdleNodeIsFoundAtItsNewAddress(t *testing.T) {
	w, a, b, _, _ := pair(t, false)
	w.run(time.Minute)
	b.public = b.public.Next()
	clear(b.flows)
	w.run(greetEvery + time.Second)
	b.got = nil
	w.send(a, b)
	w.run(time.Second)
	require.Len(t, b.got, 1)
}

func TestIdleAndDeadPeersCostLittle(t *testing.T) {
	w, a, b, _, _ := pair(t, true)
	w.run(time.Minute)
	a.bytes = 0
	w.run(10 * time.Minute)
	require.Less(t, a.bytes/600, 35, "bytes a second")

	b.down = true
	for minute := range 10 {
		if minute == 5 {
			a.bytes = 0
		}
		for range 12 { // as WireGuard repeats its handshake
			w.send(a, b)
			w.run(5 * time.Second)
		}
	}
	require.Less(t, a.bytes/300, 60, "bytes a second")
	require.Equal(t, Down, w.path(a, b).Kind())
}

func TestCandidatesInsideTheTunnelsAreIgnored(t *testing.T) {
	w, a, b, _, _ := pair(t, true)
	require.Equal(t, []netip.AddrPort{netip.AddrPortFrom(a.public, wireGuardPort), netip.MustParseAddrPort("192.168.1.10:51820")}, a.finder.own)
	p := a.finder.peers[b.Addr]
	a.finder.learn(p, []netip.AddrPort{netip.AddrPortFrom(b.Addr, 1), netip.MustParseAddrPort("127.0.0.1:1"), netip.MustParseAddrPort("169.254.1.1:1")}, w.now)
	require.Empty(t, p.candidates)
}
