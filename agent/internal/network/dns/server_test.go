package dns

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/podconfig"
)

const anyPort = "127.0.0.1:0"

// shopServer takes 127.0.0.1 for a pod. Its name "many" has 60 addresses.
func shopServer(upstreams ...netip.AddrPort) *server {
	c := Config{PodCIDRs: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}, Records: recordsOf(shop())}
	for i := range byte(60) {
		c.Records = append(c.Records, Record{Name: "many" + svc, Type: dns.TypeA, Addr: netip.AddrFrom4([4]byte{10, 88, 1, i})})
	}
	s := &server{upstreams: func() []netip.AddrPort { return slices.Clone(upstreams) }}
	s.zone.Store(newZone(c))
	return s
}

// listen serves until the test ends, and returns the address.
func listen(t *testing.T, s *server, network string) string {
	t.Helper()
	var serving sync.WaitGroup
	if network == "udp" {
		conn, err := net.ListenUDP(network, &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		require.NoError(t, err)
		serving.Go(func() { s.serveUDP(t.Context(), conn) })
		t.Cleanup(func() { serving.Wait(); _ = conn.Close() })
		return conn.LocalAddr().String()
	}
	listener, err := net.ListenTCP(network, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	serving.Go(func() { s.serveTCP(t.Context(), listener) })
	t.Cleanup(func() { serving.Wait(); _ = listener.Close() })
	return listener.Addr().String()
}

// upstream starts a server that stands for one of the node's resolvers.
func upstream(t *testing.T, network, addr string, handle dns.HandlerFunc) netip.AddrPort {
	t.Helper()
	started := make(chan error, 2)
	s := &dns.Server{Net: network, Addr: addr, Handler: handle, NotifyStartedFunc: func() { started <- nil }}
	go func() { started <- s.ListenAndServe() }()
	require.NoError(t, <-started)
	t.Cleanup(func() { _ = s.Shutdown() })
	if network == "udp" {
		return netip.MustParseAddrPort(s.PacketConn.LocalAddr().String())
	}
	return netip.MustParseAddrPort(s.Listener.Addr().String())
}

// knowsPay knows only the address of pay.test.
func knowsPay(w dns.ResponseWriter, query *dns.Msg) {
	reply := new(dns.Msg).SetReply(query)
	if q := query.Question[0]; q.Name != "pay.test." {
		reply.Rcode = dns.RcodeNameError
	} else if q.Qtype == dns.TypeA {
		reply.Answer = []dns.RR{Record{Type: dns.TypeA, Addr: netip.MustParseAddr("192.0.2.7")}.as(q.Name)}
	}
	_ = w.WriteMsg(reply)
}

func ask(t *testing.T, network, addr string, query *dns.Msg) *dns.Msg {
	t.Helper()
	reply, _, err := (&dns.Client{Net: network, Timeout: time.Minute}).Exchange(query, addr)
	require.NoError(t, err)
	return reply
}

func TestForwarding(t *testing.T) {
	refuses := func(w dns.ResponseWriter, query *dns.Msg) {
		_ = w.WriteMsg(new(dns.Msg).SetRcode(query, dns.RcodeRefused))
	}
	for _, network := range []string{"udp", "tcp"} {
		broken := upstream(t, network, anyPort, refuses)
		addr := listen(t, shopServer(broken, upstream(t, network, anyPort, knowsPay)), network)
		require.Equal(t, []string{"192.0.2.7"}, data(ask(t, network, addr, question("pay.test.", dns.TypeA))))
		require.Equal(t, []string{"pay.test.", "192.0.2.7"}, data(ask(t, network, addr, question("pay"+svc, dns.TypeA))))
		require.Equal(t, dns.RcodeNameError, ask(t, network, addr, question("none.test.", dns.TypeA)).Rcode)
		require.Equal(t, dns.RcodeServerFailure, ask(t, network, listen(t, shopServer(broken), network), question("pay.test.", dns.TypeA)).Rcode)
	}
}

func TestSilentUpstreamIsSkipped(t *testing.T) {
	s := shopServer(upstream(t, "udp", anyPort, func(dns.ResponseWriter, *dns.Msg) {}), upstream(t, "udp", anyPort, knowsPay))
	require.Equal(t, []string{"192.0.2.7"}, data(ask(t, "udp", listen(t, s, "udp"), question("pay.test.", dns.TypeA))))
}

func TestForwardingCannotLoop(t *testing.T) {
	path := filepath.Join(t.TempDir(), "resolv.conf")
	require.Empty(t, upstreamsIn(path))
	require.NoError(t, os.WriteFile(path, []byte("nameserver 169.254.1.53\nnameserver name\nnameserver 192.0.2.1\n"), 0o600))
	require.Equal(t, []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:53")}, upstreamsIn(path))

	fromNode, reply := request{network: "udp", client: podconfig.Nameservers()[0], query: question("pay.test.", dns.TypeA)}, new(dns.Msg)
	shopServer(upstream(t, "udp", anyPort, knowsPay)).forward(t.Context(), fromNode, reply, "pay.test.")
	require.Equal(t, dns.RcodeServerFailure, reply.Rcode, "the node's query went back to its stub")
}

func TestLargeAnswers(t *testing.T) {
	udp, tcp := listen(t, shopServer(), "udp"), listen(t, shopServer(), "tcp")
	require.True(t, ask(t, "udp", udp, question("many"+svc, dns.TypeA)).Truncated)
	require.Len(t, ask(t, "udp", udp, question("many"+svc, dns.TypeA).SetEdns0(4096, false)).Answer, 60)
	require.Len(t, ask(t, "tcp", tcp, question("many"+svc, dns.TypeA)).Answer, 60)
}

func TestOutsideClientsGetNoReply(t *testing.T) {
	outsider := net.IPv4(127, 0, 0, 2)
	for _, from := range []net.Addr{&net.UDPAddr{IP: outsider}, &net.TCPAddr{IP: outsider}} {
		addr := listen(t, shopServer(), from.Network())
		require.NotEmpty(t, ask(t, from.Network(), addr, question("web"+svc, dns.TypeA)).Answer)
		client := dns.Client{Net: from.Network(), Dialer: &net.Dialer{LocalAddr: from}, Timeout: 200 * time.Millisecond}
		_, _, err := client.Exchange(question("web"+svc, dns.TypeA), addr)
		require.Error(t, err)
	}
}

func TestBusyClientLosesOnlyItsOwnForwarding(t *testing.T) {
	s, busy := shopServer(upstream(t, "udp", anyPort, knowsPay)), netip.MustParseAddr("127.0.0.1")
	addr := listen(t, s, "udp")
	for range maxPerClient {
		require.True(t, s.forwards.take(busy))
	}
	require.Equal(t, dns.RcodeServerFailure, ask(t, "udp", addr, question("pay.test.", dns.TypeA)).Rcode)
	require.NotEmpty(t, ask(t, "udp", addr, question("web"+svc, dns.TypeA)).Answer)
	other := busy.Next()
	for range maxTotal - maxPerClient {
		require.True(t, s.forwards.take(other))
		other = other.Next()
	}
	require.False(t, s.forwards.take(other))
	s.forwards.release(busy)
	require.NotEmpty(t, ask(t, "udp", addr, question("pay.test.", dns.TypeA)).Answer)
}
