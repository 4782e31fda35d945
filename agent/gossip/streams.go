package gossip

import (
	"io"
	"net"
	"net/netip"
	"sync"
)

// Limits of incoming TCP streams. memberlist buffers a whole message before it can tell whether the sender has the key.
const (
	maxStreams       = 32
	maxSourceStreams = 8
	maxStreamBytes   = 2 << 20 // the state of several thousand nodes
)

// streamLimiter passes on the incoming streams that are within the limits, and closes the others.
type streamLimiter struct {
	admitted chan net.Conn
	done     chan struct{}

	mu   sync.Mutex
	open map[net.Conn]netip.Prefix // their sources
}

func newStreamLimiter() *streamLimiter {
	return &streamLimiter{admitted: make(chan net.Conn), done: make(chan struct{}), open: map[net.Conn]netip.Prefix{}}
}

// run filters streams until done is closed.
func (l *streamLimiter) run(incoming <-chan net.Conn) {
	for {
		select {
		case <-l.done:
			return
		case c := <-incoming:
			if !l.enter(c) {
				_ = c.Close()
				continue
			}
			select {
			case l.admitted <- &limitedStream{Conn: c, limiter: l, r: io.LimitReader(c, maxStreamBytes)}:
			case <-l.done:
				_ = c.Close()
			}
		}
	}
}

func (l *streamLimiter) enter(c net.Conn) bool {
	remote, _ := c.RemoteAddr().(*net.TCPAddr)
	from := remote.AddrPort().Addr().Unmap()
	source := netip.PrefixFrom(from, min(from.BitLen(), 64)).Masked() // one host may own a whole /64
	l.mu.Lock()
	defer l.mu.Unlock()
	same := 0
	for _, other := range l.open {
		if other == source {
			same++
		}
	}
	if len(l.open) >= maxStreams || same >= maxSourceStreams {
		return false
	}
	l.open[c] = source
	return true
}

// limitedStream frees its place when it is closed.
type limitedStream struct {
	net.Conn
	limiter *streamLimiter
	r       io.Reader
}

func (s *limitedStream) Read(b []byte) (int, error) { return s.r.Read(b) }

func (s *limitedStream) Close() error {
	s.limiter.mu.Lock()
	defer s.limiter.mu.Unlock()
	delete(s.limiter.open, s.Conn)
	return s.Conn.Close()
}
