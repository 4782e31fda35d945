package traversal

import (
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.zx2c4.com/wireguard/conn"
)

// served is a relay at which a and b are registered.
type served struct {
	*world
	at, a, b *node
	lastID   uint64
}

func newServed(t testing.TB) *served {
	s := &served{world: newWorld(t)}
	s.at, s.a, s.b = s.relay("relay", 0), s.hidden("a", false), s.hidden("b", false)
	s.at.relay.Set(s.plan(s.at))
	for _, n := range []*node{s.a, s.b} {
		require.NotNil(t, s.from(n.public, s.ping(n)))
	}
	return s
}

func (s *served) secretOf(n *node) secret {
	shared, err := newSecret(n.private, s.at.Key)
	require.NoError(s.t, err)
	return shared
}

func (s *served) ping(n *node) []byte {
	s.lastID++
	return s.secretOf(n).seal(message{kind: kindPing, from: n.Addr, id: s.lastID, direct: true})
}

// wrapped computes a shared key, which is too slow to repeat for each packet of a flood.
func (s *served) wrapped(from, to *node, payload []byte) []byte {
	return append(appendHeader(nil, s.secretOf(from).tag, to.Addr), payload...)
}

// from returns what the relay sends because of a packet.
func (s *served) from(source netip.Addr, packet []byte) []byte {
	out, _ := s.at.relay.handle(slices.Clone(packet), remote{addr: netip.AddrPortFrom(source, wireGuardPort)}, s.now)
	return out
}

func TestRelayForwardsBetweenMembers(t *testing.T) {
	s := newServed(t)
	out, to := s.at.relay.handle(s.wrapped(s.a, s.b, data(100)), remote{addr: netip.AddrPortFrom(s.a.public, wireGuardPort)}, s.now)
	require.Equal(t, s.wrapped(s.b, s.a, data(100)), out)
	require.Equal(t, s.b.public, to.addr.Addr())
	require.Equal(t, Status{Relayed: 100}, s.at.relay.Status())

	s.now = s.now.Add(registeredFor)
	require.Nil(t, s.from(s.a.public, s.wrapped(s.a, s.b, data(100))), "b's address may be another host's by now")
}

func TestRelayAnswersStrangersWithNothing(t *testing.T) {
	s := newServed(t)
	stranger, recorded := s.hidden("stranger", false), s.ping(s.a)
	require.NotNil(t, s.from(s.a.public, recorded))
	impostor := *stranger
	impostor.Addr = s.a.Addr
	for name, packet := range map[string][]byte{
		"nothing":              {},
		"WireGuard":            data(148),
		"its own ping":         s.ping(stranger),
		"in a member's name":   s.ping(&impostor),
		"a recorded ping":      recorded,
		"a member's packet":    s.wrapped(s.a, s.b, data(100)),
		"a member's pong":      s.secretOf(s.a).seal(message{kind: kindPong, from: s.a.Addr, id: 99}),
		"the header of a ping": recorded[:messageHeader],
	} {
		require.Nil(t, s.from(stranger.public, packet), name)
	}
	for name, packet := range map[string][]byte{
		"a wrong tag":     s.wrapped(stranger, s.b, data(100)),
		"to a stranger":   s.wrapped(s.a, stranger, data(100)),
		"to itself":       s.wrapped(s.a, s.a, data(100)),
		"too long":        s.wrapped(s.a, s.b, data(maxRelayed)),
		"not WireGuard's": s.wrapped(s.a, s.b, make([]byte, 100)),
	} {
		require.Nil(t, s.from(s.a.public, packet), name)
	}
}

func TestRelayRefusesARemovedNode(t *testing.T) {
	s := newServed(t)
	s.at.relay.Set(s.plan(s.at, s.a))
	require.Nil(t, s.from(s.a.public, s.ping(s.a)))
	require.Nil(t, s.from(s.a.public, s.wrapped(s.a, s.b, data(100))))
	require.Nil(t, s.from(s.b.public, s.wrapped(s.b, s.a, data(100))))
	require.Len(t, s.at.relay.sources, 1)
}

func TestRelayKeepsFewAddressesOfAMember(t *testing.T) {
	s := newServed(t)
	for addr, i := s.a.public, 0; i < 100; i++ {
		addr = addr.Next()
		require.NotNil(t, s.from(addr, s.ping(s.a)))
	}
	require.Len(t, s.at.relay.sources, maxSources+1)
}

func TestRateLimitSparesSmallPackets(t *testing.T) {
	s := newServed(t)
	plan := s.plan(s.at)
	plan.Rate = 1e6
	s.at.relay.Set(plan)
	flood, small := s.wrapped(s.a, s.b, data(1000)), s.wrapped(s.b, s.a, data(smallPacket))
	large := 0
	for range 10_000 { // ten times the rate, for a second
		s.now = s.now.Add(100 * time.Microsecond)
		large += len(s.from(s.a.public, flood))
	}
	require.InEpsilon(t, 1e6, large, 0.1)
	for range 1000 {
		require.NotNil(t, s.from(s.b.public, small))
	}
}

func TestRateLimitIsSharedBetweenPairs(t *testing.T) {
	s := newServed(t)
	plan := s.plan(s.at)
	plan.Rate = 1e6
	s.at.relay.Set(plan)
	fromA, fromB := s.wrapped(s.a, s.b, data(1000)), s.wrapped(s.b, s.a, data(1000))
	// a always sends ten times the rate, for ten seconds.
	carry := func(bEvery int) (a, b int) {
		for i := range 100_000 {
			s.now = s.now.Add(100 * time.Microsecond)
			if a += len(s.from(s.a.public, fromA)); i%bEvery == 0 {
				b += len(s.from(s.b.public, fromB))
			}
		}
		return a, b
	}
	a, b := carry(40)
	require.InEpsilon(t, 2.5e6, b, 0.01, "a pair below its share loses nothing")
	require.InEpsilon(t, 7.5e6, a, 0.05, "the other gets the rest")
	a, b = carry(5)
	require.InEpsilon(t, 5e6, a, 0.05)
	require.InEpsilon(t, 5e6, b, 0.05)
	carry(100_000)
	require.Len(t, s.at.relay.limit.shares, 1, "an idle pair is forgotten")
}

// The member behind the gateway stands for a kernel's WireGuard.
func TestRelayStandsInForAHiddenNode(t *testing.T) {
	s := newServed(t)
	listen := func(addr string) *net.UDPConn {
		c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(addr)))
		require.NoError(t, err)
		require.NoError(t, c.SetDeadline(time.Now().Add(time.Minute)))
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	read := func(c *net.UDPConn) ([]byte, netip.AddrPort) {
		buffer := make([]byte, maxRelayed)
		n, from, err := c.ReadFromUDPAddrPort(buffer)
		require.NoError(t, err)
		return buffer[:n], from
	}
	write := func(c *net.UDPConn, packet []byte, to netip.AddrPort) {
		_, err := c.WriteToUDPAddrPort(packet, to)
		require.NoError(t, err)
	}
	hidden, kernel, stranger := listen("127.0.0.2:0"), listen("127.0.0.3:0"), listen("127.0.0.4:0")
	s.at.Addr, s.b.Addr = netip.MustParseAddr("127.0.0.5"), netip.MustParseAddr("127.0.0.3")
	s.b.Hidden, s.b.Port = false, netip.MustParseAddrPort(kernel.LocalAddr().String()).Port()
	relay, err := Listen(0)
	require.NoError(t, err)
	defer func() { require.NoError(t, relay.Close()) }()
	relay.Set(s.plan(s.at))
	door := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.6"), relay.port)

	write(hidden, s.ping(s.a), door)
	_, from := read(hidden)
	require.Equal(t, door, from, "a NAT drops answers from another address")
	write(hidden, s.wrapped(s.a, s.b, data(100)), door)
	got, gateway := read(kernel)
	require.Equal(t, data(100), got)
	write(stranger, data(50), gateway)
	write(kernel, data(60), gateway)
	got, _ = read(hidden)
	require.Equal(t, s.wrapped(s.a, s.b, data(60)), got)
}

func TestSocketSendsBatchesOverBothIPVersions(t *testing.T) {
	var from, to Socket
	_, _, err := from.Open(0)
	require.NoError(t, err)
	defer from.Close()
	receivers, port, err := to.Open(0)
	require.NoError(t, err)
	defer to.Close()
	require.NoError(t, to.conn.Load().SetDeadline(time.Now().Add(time.Minute)))
	var packets [][]byte
	for i, size := range slices.Concat(slices.Repeat([]int{100}, 70), []int{40, 40, 1400, 1400, 32, 1400}) {
		packets = append(packets, slices.Repeat([]byte{byte(i)}, size))
	}
	for _, addr := range []string{"127.0.0.1", "::1", "127.0.0.1", "::1"} {
		require.NoError(t, from.Send(packets, remote{addr: netip.AddrPortFrom(netip.MustParseAddr(addr), port)}))
		var got [][]byte
		for len(got) < len(packets) {
			buffers, sizes, sources := [][]byte{make([]byte, 1500), make([]byte, 1500)}, make([]int, 2), make([]conn.Endpoint, 2)
			n, err := receivers[0](buffers, sizes, sources)
			require.NoError(t, err)
			for i := range n {
				got = append(got, buffers[i][:sizes[i]])
				require.Equal(t, addr, sources[i].SrcToString())
			}
		}
		require.Equal(t, packets, got)
	}
}

func FuzzRelay(f *testing.F) {
	s := newServed(f)
	f.Add(s.ping(s.a))
	f.Add(s.wrapped(s.a, s.b, data(100)))
	f.Add(s.wrapped(s.a, s.b, s.ping(s.a)))
	s.a.finder.set(s.plan(s.a), s.now)
	stranger := netip.MustParseAddr("203.0.113.9")
	f.Fuzz(func(t *testing.T, packet []byte) {
		require.LessOrEqual(t, len(s.from(s.a.public, packet)), maxRelayed)
		require.Nil(t, s.from(stranger, packet), "a member's ping is used up by now")
		s.a.finder.receive(packet, netip.AddrPortFrom(s.at.public, relayPort), s.now)
	})
}

// Only a member can get a body past the seal.
func FuzzMessage(f *testing.F) {
	s := newServed(f)
	shared := s.secretOf(s.a)
	f.Add(append(make([]byte, 9), 4, 192, 0, 2, 1, 0, 80))
	f.Fuzz(func(t *testing.T, body []byte) {
		if m, ok := parseBody(body); ok {
			m.kind, m.from = kindPing, s.a.Addr
			again, ok := shared.open(shared.seal(m))
			require.True(t, ok)
			require.Equal(t, m, again)
		}
	})
}
