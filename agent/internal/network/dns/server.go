package dns

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/drover-mesh/drover/internal/task"
)

const (
	port        = 53
	maxDatagram = 1232 // fits IPv6's smallest MTU
	idleTimeout = 5 * time.Second
	acceptRetry = 100 * time.Millisecond

	// Limits of forwarded queries, and separately of TCP connections.
	maxTotal     = 1024
	maxPerClient = 256
)

// server answers queries. It does not use the library's server, which starts a goroutine for every packet and replies to
// malformed ones whoever sent them.
type server struct {
	zone      atomic.Pointer[zone]
	upstreams func() []netip.AddrPort

	forwards, connections quota
}

type request struct {
	network string // udp or tcp
	client  netip.Addr
	query   *dns.Msg
	send    func(packet []byte)
}

// serveUDP answers until ctx ends, and then finishes the queries that it has read.
func (s *server) serveUDP(ctx context.Context, conn *net.UDPConn) {
	var pending sync.WaitGroup
	defer pending.Wait()
	context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Now()) })
	for buf := make([]byte, maxDatagram); ctx.Err() == nil; {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if query := new(dns.Msg); err == nil && s.zone.Load().admits(from.Addr()) && query.Unpack(buf[:n]) == nil {
			s.handle(ctx, &pending, request{"udp", from.Addr(), query, func(packet []byte) { _, _ = conn.WriteToUDPAddrPort(packet, from) }})
		}
	}
}

// serveTCP accepts connections until ctx ends, and then waits for them.
func (s *server) serveTCP(ctx context.Context, listener *net.TCPListener) {
	var open sync.WaitGroup
	defer open.Wait()
	context.AfterFunc(ctx, func() { _ = listener.SetDeadline(time.Now()) })
	for ctx.Err() == nil {
		conn, err := listener.Accept()
		if err != nil {
			task.Sleep(ctx, acceptRetry)
			continue
		}
		from, _ := conn.RemoteAddr().(*net.TCPAddr)
		client := from.AddrPort().Addr().Unmap()
		if !s.zone.Load().admits(client) || !s.connections.take(client) {
			_ = conn.Close()
			continue
		}
		open.Go(func() {
			defer s.connections.release(client)
			s.serveConn(ctx, &dns.Conn{Conn: conn}, client)
		})
	}
}

func (s *server) serveConn(ctx context.Context, conn *dns.Conn, client netip.Addr) {
	defer conn.Close()
	var pending sync.WaitGroup
	defer pending.Wait()
	send := func(packet []byte) {
		_ = conn.SetWriteDeadline(time.Now().Add(idleTimeout))
		if _, err := conn.Write(packet); err != nil {
			_ = conn.Close()
		}
	}
	for first := true; ; first = false {
		if first || ctx.Err() == nil { // a process that was replaced serves until the last deadline
			_ = conn.SetReadDeadline(time.Now().Add(idleTimeout))
		}
		query, err := conn.ReadMsg()
		if err != nil {
			return
		}
		s.handle(ctx, &pending, request{"tcp", client, query, send})
	}
}

// handle answers from the zone at once. It forwards in the background, so that a slow upstream delays no name of the mesh.
func (s *server) handle(ctx context.Context, pending *sync.WaitGroup, r request) {
	if r.query.Response {
		return
	}
	switch reply, outside := s.zone.Load().answer(r.query); {
	case outside == "":
		r.respond(reply)
	case s.forwards.take(r.client):
		pending.Go(func() {
			defer s.forwards.release(r.client)
			s.forward(context.WithoutCancel(ctx), r, reply, outside)
			r.respond(reply)
		})
	default:
		reply.Rcode = dns.RcodeServerFailure
		r.respond(reply)
	}
}

// respond sends as much of a reply as the client can receive.
func (r request) respond(reply *dns.Msg) {
	size := dns.MinMsgSize
	if opt := r.query.IsEdns0(); opt != nil {
		reply.SetEdns0(maxDatagram, opt.Do())
		size = min(int(opt.UDPSize()), maxDatagram)
	}
	if r.network == "tcp" {
		size = dns.MaxMsgSize
	}
	reply.Truncate(size)
	if packet, err := reply.Pack(); err == nil {
		r.send(packet)
	}
}

// quota limits work in progress, so that one pod can't use it all.
type quota struct {
	mu       sync.Mutex
	total    int
	byClient map[netip.Addr]int
}

func (q *quota) take(client netip.Addr) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.total >= maxTotal || q.byClient[client] >= maxPerClient {
		return false
	}
	if q.byClient == nil {
		q.byClient = map[netip.Addr]int{}
	}
	q.total++
	q.byClient[client]++
	return true
}

func (q *quota) release(client netip.Addr) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.total--
	if q.byClient[client]--; q.byClient[client] == 0 {
		delete(q.byClient, client)
	}
}
