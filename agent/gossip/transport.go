package gossip

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sys/unix"
)

// maxPayload limits UDP packets and TCP segments, so that they fit a path of 1280 bytes even if it drops larger ones silently.
const maxPayload = 1200

// transport is memberlist's transport with cancellable dials, so that Close does not wait for hosts that are down.
type transport struct {
	*memberlist.NetTransport
	ctx context.Context //nolint:containedctx // memberlist passes none

	local   netip.Addr // behind NAT, only packets from this address go through the tunnels
	streams *streamLimiter
	stop    func()
}

func newTransport(ctx context.Context, inner *memberlist.NetTransport, local netip.Addr) *transport {
	streams := newStreamLimiter()
	var running sync.WaitGroup
	running.Go(func() { streams.run(inner.StreamCh()) })
	return &transport{NetTransport: inner, ctx: ctx, local: local, streams: streams, stop: sync.OnceFunc(func() {
		close(streams.done)
		running.Wait()
	})}
}

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams.admitted }

// Shutdown implements memberlist.Transport.
func (t *transport) Shutdown() error {
	defer t.stop()
	return t.NetTransport.Shutdown()
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	d := net.Dialer{Timeout: timeout, LocalAddr: &net.TCPAddr{IP: t.local.AsSlice()}, Control: limitSegments}
	return d.DialContext(t.ctx, "tcp", addr)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// limitSegments sets the maximum segment size. The SYN announces it, so it applies to both directions.
func limitSegments(_, _ string, socket syscall.RawConn) (err error) {
	controlErr := socket.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, maxPayload) })
	return errors.Join(controlErr, err)
}
