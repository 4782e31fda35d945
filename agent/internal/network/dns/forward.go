package dns

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"
)

const (
	maxUpstreams   = 3               // as in resolv.conf(5)
	forwardTimeout = 4 * time.Second // below the 5 s after which clients give up
	nextUpstream   = time.Second     // how long a silent server delays the next
)

// upstreamsIn returns the name servers of a resolv.conf(5), without the resolver itself. An unreadable file has none.
func upstreamsIn(path string) (all []netip.AddrPort) {
	conf, err := dns.ClientConfigFromFile(path)
	if err != nil {
		return nil
	}
	for _, server := range conf.Servers {
		if addr, err := netip.ParseAddr(server); err == nil && !isResolver(addr.Unmap()) && len(all) < maxUpstreams {
			all = append(all, netip.AddrPortFrom(addr, port))
		}
	}
	return all
}

// forward completes the reply to a request with what the node's resolvers say about name.
func (s *server) forward(ctx context.Context, r request, reply *dns.Msg, name string) {
	upstreams := s.upstreams()
	if isResolver(r.client) && len(reply.Answer) == 0 { // the client may be that very stub, which would ask here again
		upstreams = slices.DeleteFunc(upstreams, func(u netip.AddrPort) bool { return u.Addr().IsLoopback() })
	}
	query := new(dns.Msg).SetQuestion(name, r.query.Question[0].Qtype)
	query.CheckingDisabled, query.AuthenticatedData = r.query.CheckingDisabled, r.query.AuthenticatedData
	if opt := r.query.IsEdns0(); opt != nil {
		query.SetEdns0(maxDatagram, opt.Do())
	}
	got := firstAnswer(ctx, r.network, query, upstreams)
	if got == nil {
		reply.Rcode = dns.RcodeServerFailure
		return
	}
	reply.Rcode, reply.Truncated, reply.AuthenticatedData = got.Rcode, got.Truncated, got.AuthenticatedData && len(reply.Answer) == 0
	reply.Answer, reply.Ns = append(reply.Answer, got.Answer...), got.Ns
	reply.Extra = slices.DeleteFunc(got.Extra, func(rr dns.RR) bool { return rr.Header().Rrtype == dns.TypeOPT })
}

// firstAnswer asks the servers in order, and keeps listening to slow ones. It returns nil if all fail.
func firstAnswer(ctx context.Context, network string, query *dns.Msg, upstreams []netip.AddrPort) *dns.Msg {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	answers := make(chan *dns.Msg, len(upstreams))
	for i, failed := 0, 0; failed < len(upstreams); i++ {
		if i < len(upstreams) {
			asking.Go(func() { answers <- exchange(ctx, network, query.Copy(), upstreams[i]) })
		}
		select {
		case got := <-answers:
			if got != nil {
				return got
			}
			failed++
		case <-time.After(nextUpstream):
		}
	}
	return nil
}

// exchange asks one server, from a new random port. It returns nil if that fails.
func exchange(ctx context.Context, network string, query *dns.Msg, upstream netip.AddrPort) *dns.Msg {
	client := dns.Client{Net: network, Timeout: forwardTimeout, UDPSize: maxDatagram}
	conn, err := client.DialContext(ctx, upstream.String())
	if err != nil {
		return nil
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // the library does not watch for cancellation
	got, _, err := client.ExchangeWithConnContext(ctx, query, conn)
	if err != nil || !got.Response || got.Rcode != dns.RcodeSuccess && got.Rcode != dns.RcodeNameError {
		return nil
	}
	return got
}
