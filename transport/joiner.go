package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
	"golang.org/x/time/rate"
)

// joinALPN is the protocol of hosts that have no certificate yet. Each connection carries one Enrol stream.
const joinALPN = "drover-join/1"

const (
	// maxJoiners is how many joining hosts may be connected at once. The flow control window limits the unread data of each.
	maxJoiners = 8
	// joinerTimeout is how long a joining host may stay connected.
	joinerTimeout = 30 * time.Second
	// joinerBurst and joinerEvery limit the attempts from one address. They let an operator bring up a rack behind one router,
	// but slow down the guessing of tokens.
	joinerBurst = 20
	joinerEvery = 3 * time.Second
	// maxJoinerAddresses is how many addresses are tracked. While the table is full, new addresses are refused.
	maxJoinerAddresses = 1024
)

// gate limits the number and rate of joining hosts. The zero value is ready to use.
type gate struct {
	mu      sync.Mutex
	inside  int
	limiter map[netip.Prefix]*rate.Limiter
	turned  rate.Sometimes // limits the logging of refusals
}

var (
	errTooOften = errors.New("too many attempts to join from this address: try again in a minute")
	errBusy     = errors.New("too many hosts are joining just now: try again in some seconds")
)

// enter admits a joining host or returns the reason for refusing it. After success the caller must call leave.
func (g *gate) enter(from netip.Addr, now time.Time) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inside >= maxJoiners {
		return errBusy
	}
	bits := 32
	if from = from.Unmap(); from.Is6() {
		bits = 64 // one host may own a whole /64
	}
	network, err := from.Prefix(bits)
	if err != nil {
		return err
	}
	limiter := g.limiter[network]
	if limiter == nil {
		if len(g.limiter) >= maxJoinerAddresses {
			g.forget(now)
		}
		if len(g.limiter) >= maxJoinerAddresses {
			return errBusy
		}
		if g.limiter == nil {
			g.limiter = map[netip.Prefix]*rate.Limiter{}
		}
		limiter = rate.NewLimiter(rate.Every(joinerEvery), joinerBurst)
		g.limiter[network] = limiter
	}
	if !limiter.AllowN(now, 1) {
		return errTooOften
	}
	g.inside++
	return nil
}

// forget drops the addresses whose rate limiter has refilled completely.
func (g *gate) forget(now time.Time) {
	for network, limiter := range g.limiter {
		if limiter.TokensAt(now) >= joinerBurst {
			delete(g.limiter, network)
		}
	}
}

func (g *gate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inside--
}

// joinerTLS returns the TLS configuration for joining hosts. They know only the fingerprint of the mesh's authority, so its
// certificate is sent too. No client certificate is requested.
func (id *Identity) joinerTLS() *tls.Config {
	chain := id.certificate
	chain.Certificate = [][]byte{id.certificate.Leaf.Raw, id.ca.Raw}
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{joinALPN},
		Certificates:           []tls.Certificate{chain},
		SessionTicketsDisabled: true,
	}
}

// acceptJoiner serves the single stream of a connection without a certificate, until the host closes the connection or times
// out.
func (t *Transport) acceptJoiner(conn *quic.Conn) {
	from := conn.RemoteAddr()
	if err := t.gate.enter(addrOf(from), time.Now()); err != nil {
		t.gate.turned.Do(func() { t.config.Log.Warn("turned a joining host away", "from", from, "reason", err) })
		_ = conn.CloseWithError(codeBusy, err.Error())
		return
	}
	defer t.gate.leave()
	s := &session{transport: t, conn: conn}
	if !t.adopt(s) {
		return
	}
	ctx, cancel := context.WithTimeout(t.ctx, joinerTimeout)
	defer cancel()
	if stream, err := conn.AcceptStream(ctx); err == nil {
		s.acceptStream(stream)
	}
	select {
	case <-conn.Context().Done():
	case <-ctx.Done():
		s.close("it took too long")
	}
}

func addrOf(addr net.Addr) netip.Addr {
	if udp, ok := addr.(*net.UDPAddr); ok {
		return udp.AddrPort().Addr()
	}
	return netip.Addr{}
}
