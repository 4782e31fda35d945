package transport

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"net"
	"net/netip"

	"github.com/quic-go/quic-go"
	"golang.org/x/time/rate"
)

// Limits of incoming handshakes from verified addresses, per second and at once. Each costs a signature before the peer has
// proved anything. Those from other addresses are limited by verifiedHandshakes.
const (
	sourceHandshakes, sourceBurst = 32, 256
	totalHandshakes, totalBurst   = 256, 1024
)

// handshakeLimiter limits incoming handshakes. Sources share a fixed number of buckets, so that they can't fill a table.
type handshakeLimiter struct {
	seed    maphash.Seed
	sources [256]*rate.Limiter
	total   *rate.Limiter
}

func newHandshakeLimiter() *handshakeLimiter {
	l := &handshakeLimiter{seed: maphash.MakeSeed(), total: rate.NewLimiter(totalHandshakes, totalBurst)}
	for i := range l.sources {
		l.sources[i] = rate.NewLimiter(sourceHandshakes, sourceBurst)
	}
	return l
}

// admit is quic.Transport.ConnContext. An unverified address may be forged, so it must not use up its owner's share.
func (l *handshakeLimiter) admit(ctx context.Context, client *quic.ClientInfo) (context.Context, error) {
	if client.AddrVerified && !l.allow(addrOf(client.RemoteAddr)) {
		return nil, errors.New("too many handshakes")
	}
	return ctx, nil
}

func (l *handshakeLimiter) allow(from netip.Addr) bool {
	from = from.Unmap()
	network := netip.PrefixFrom(from, min(from.BitLen(), 64)).Masked() // one host may own a whole /64
	return l.sources[uint8(maphash.Comparable(l.seed, network))].Allow() && l.total.Allow()
}

// addresses returns where a node may be: one address, or two if Config.Resolve and Config.Registered disagree.
func (t *Transport) addresses(node string) ([]netip.AddrPort, error) {
	var addrs []netip.AddrPort
	resolved, err := t.config.Resolve(node)
	if err == nil {
		addrs = append(addrs, resolved)
	}
	if t.config.Registered != nil {
		if addr := t.config.Registered(node); addr.IsValid() && addr != resolved {
			addrs = append(addrs, addr)
		}
	}
	if len(addrs) == 0 {
		return nil, fmt.Errorf("its address is not known: %w", err)
	}
	return addrs, nil
}

// handshake dials all addresses of a node at once, and returns the first connection whose certificate proves the name.
func (t *Transport) handshake(ctx context.Context, node string, addrs []netip.AddrPort) (_ *quic.Conn, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, dialTimeout, fmt.Errorf("no answer from %s within %v", addrs[0], dialTimeout))
	defer cancel()
	conns, failures := make(chan *quic.Conn), make(chan error)
	for _, addr := range addrs {
		go func() {
			conn, err := t.quic.Dial(ctx, net.UDPAddrFromAddrPort(addr), t.identity.Load().tlsConfig(node, t), quicConfig(maxStreams))
			if err != nil {
				failures <- err
				return
			}
			conns <- conn
		}()
	}
	var first *quic.Conn
	for range addrs {
		select {
		case failure := <-failures:
			if err == nil {
				err = failure
			}
		case conn := <-conns:
			if first != nil {
				_ = conn.CloseWithError(codeClosed, "another address was faster")
				continue
			}
			first = conn
			cancel()
		}
	}
	if first == nil {
		return nil, err
	}
	return first, nil
}
