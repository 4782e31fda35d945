package doorbell

import (
	"net/netip"
	"testing"

	"github.com/mdlayher/netlink"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/inet"
)

var (
	client, pod   = netip.MustParseAddrPort("192.0.2.1:40000"), netip.MustParseAddrPort("10.88.0.2:6379")
	client6, pod6 = netip.MustParseAddrPort("[2001:db8::1]:40000"), netip.MustParseAddrPort("[fd00::2]:6379")
)

func tcp(s inet.Segment) []byte {
	return inet.Packet(s.From.Addr(), s.To.Addr(), unix.IPPROTO_TCP, s.Bytes())
}

func TestOnlyWhatAProgramWouldNotNoticeIsHandled(t *testing.T) {
	for _, ends := range [][2]netip.AddrPort{{client, pod}, {client6, pod6}} {
		for name, c := range map[string]struct {
			next, sequence   uint32
			flags            byte
			data             string
			handled, replied bool
		}{
			"a keep-alive":                  {100, 99, inet.ACK, "", true, true},
			"a keep-alive with an old byte": {100, 99, inet.ACK, "x", true, true},
			"one at the wrap":               {0, 1<<32 - 1, inet.ACK, "", true, true},
			"an acknowledgement":            {100, 100, inet.ACK, "", true, false},
			"one new byte":                  {100, 100, inet.ACK, "x", false, false},
			"an old byte and a new one":     {100, 99, inet.ACK, "xy", false, false},
			"a FIN":                         {100, 100, inet.ACK | 1, "", false, false},
			"after lost data":               {100, 200, inet.ACK, "", false, false},
		} {
			s := inet.Segment{From: ends[0], To: ends[1], Sequence: c.sequence, Ack: 7, Flags: c.flags, Options: inet.Timestamps(30, 20), Data: []byte(c.data)}
			reply, handled := Parse(tcp(s)).Answer(c.next, 512)
			assert.Equal(t, c.handled, handled, name)
			var want []byte
			if c.replied {
				want = tcp(inet.Segment{From: ends[1], To: ends[0], Sequence: 7, Ack: c.next, Flags: inet.ACK, Window: 512, Options: inet.Timestamps(20, 30)})
			}
			assert.Equal(t, want, reply, name)
		}
	}
}

func TestAPingIsNoNotice(t *testing.T) {
	const unreachable, solicitation = 3, 135
	notice := func(from, to netip.AddrPort, protocol, kind byte) bool {
		return Parse(inet.Packet(from.Addr(), to.Addr(), protocol, []byte{kind, 0, 0, 0})).Notice
	}
	assert.False(t, notice(client, pod, unix.IPPROTO_ICMP, echoRequest))
	assert.False(t, notice(client6, pod6, unix.IPPROTO_ICMPV6, echoRequest6))
	assert.True(t, notice(client, pod, unix.IPPROTO_ICMP, unreachable))
	assert.True(t, notice(client6, pod6, unix.IPPROTO_ICMPV6, solicitation))
}

func TestALaterFragmentHasNoPorts(t *testing.T) {
	packet := tcp(inet.Segment{From: client, To: pod, Flags: inet.ACK})
	assert.Equal(t, "TCP from 192.0.2.1 to port 6379", Parse(packet).Describe(false))
	packet[7] = 1
	assert.Equal(t, Packet{From: netip.AddrPortFrom(client.Addr(), 0), To: netip.AddrPortFrom(pod.Addr(), 0), Protocol: unix.IPPROTO_TCP}, Parse(packet))
}

func FuzzLoggedPacket(f *testing.F) {
	for _, s := range []inet.Segment{{From: client, To: pod, Flags: inet.ACK}, {From: client6, To: pod6, Flags: inet.ACK, Options: inet.Timestamps(1, 2)}} {
		attrs, err := netlink.MarshalAttributes([]netlink.Attribute{{Type: attrPrefix, Data: []byte(bare + "\x00")}, {Type: attrPayload, Data: tcp(s)}})
		require.NoError(f, err)
		f.Add(append(make([]byte, genericHeader), attrs...))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		_, packet := parseLog(message)
		p := Parse(packet)
		require.NotEmpty(t, p.Describe(false))
		reply, handled := p.Answer(p.sequence+1, 1)
		require.Equal(t, p.Bare, handled)
		if handled {
			back := Parse(reply)
			require.Equal(t, []any{p.To, p.From, p.sequence + 1}, []any{back.From, back.To, back.ack})
		}
	})
}
