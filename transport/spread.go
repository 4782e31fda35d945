package transport

import (
	"context"
	"encoding/binary"
	"net"
	"os"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
)

const (
	// maxFlows is how many connections a wide stream takes at most. From each quic-go's Reno gets as much as the path's losses leave it:
	// with 0.01 % of them and a round trip of 100 ms some 12 Mbit/s, whatever the link carries (RFC 5348, section 3.1).
	maxFlows = 16
	// wideFrom is after how many bytes a stream takes another connection: a shorter one is over before that is of use.
	wideFrom = 1 << 20
	// trial and trialRTTs are how long a flow has at least to show whether it is of use: slow start takes some eight round trips.
	trial     = 500 * time.Millisecond
	trialRTTs = 10
	// segmentSize is what a flow carries at a time, in bytes: so little that a slow one keeps nobody waiting.
	segmentSize = 16 << 10
	// maxTrain is how many of them a fast flow takes at once, and trains into how many parts its congestion window is cut at least. At the
	// end of each write a connection runs dry, and sends a short packet by itself.
	maxTrain = 8
	trains   = 4
	// segmentHeader is the segment's number and its size, 32 bits each, big-endian. The end has the next number, and no size.
	segmentHeader = 8
)

// spread is the end of a wide stream that is written to. What is written is cut into segments, and each flow takes one as soon as it
// has sent the last: so a fast connection carries more than a slow one. The first flow is the stream itself; others join it while those that
// are there are not enough, for as long as that makes the stream faster: on a link that one connection fills, or others do, there are two.
type spread struct {
	main *Conn
	id   flowID

	free     chan []byte // segments that nobody uses: two for each flow that there may be
	full     chan []byte // those to be sent: there is room for all
	deadline *deadline
	carriers sync.WaitGroup
	joining  context.Context //nolint:containedctx // of connections that are being made
	enough   context.CancelFunc

	writing  sync.Mutex // held during Write
	next     uint32     // number of the segment to come
	sent     int        // bytes
	ended    bool       // full is closed
	gain     gain
	courtesy courtesy

	mu    sync.Mutex
	flows []*Conn       // that have joined
	joins int           // how many are joining
	fate  error         // why no more is sent
	over  chan struct{} // closed when fate is set
}

func newSpread(main *Conn, id flowID) *spread {
	s := &spread{
		courtesy: courtesy{least: main.session.transport.leastRTT(main.Peer())},
		main:     main, id: id, deadline: newDeadline(), over: make(chan struct{}),
		free: make(chan []byte, 2*maxFlows), full: make(chan []byte, 2*maxFlows),
	}
	for range cap(s.free) {
		s.free <- nil
	}
	s.joining, s.enough = context.WithCancel(main.session.transport.ctx)
	return s
}

// carry sends segments on a flow until there are no more.
func (s *spread) carry(c *Conn) {
	defer s.carriers.Done()
	var train []byte
	for {
		select {
		case segment, more := <-s.full:
			if !more {
				return
			}
			window := c.session.conn.ConnectionStats().CongestionWindow
			train = s.couple(train[:0], segment, min(int(window/trains/segmentSize), maxTrain))
			if _, err := c.send(train, s.over); err != nil {
				s.abort(err, codeAborted)
				return
			}
		case <-s.over:
			return
		}
	}
}

// couple appends a segment to train, and those that wait behind it, up to n in all.
func (s *spread) couple(train, segment []byte, n int) []byte {
	for more := true; more; {
		train = append(train, segment...)
		s.free <- segment
		if n--; n <= 0 {
			break
		}
		select {
		case segment, more = <-s.full:
		default:
			more = false
		}
	}
	return train
}

// Write returns when p is on its way, or will be soon.
func (s *spread) Write(p []byte) (n int, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	for {
		segment, err := s.take()
		if err != nil {
			return n, err
		}
		part := p[n:min(n+segmentSize, len(p))]
		if len(part) == 0 {
			s.free <- segment
			return n, nil
		}
		if s.next == 0 {
			s.carriers.Add(1)
			s.main.session.transport.wg.Go(func() { s.carry(s.main) })
		}
		segment = binary.BigEndian.AppendUint32(segment[:0], s.next)
		segment = binary.BigEndian.AppendUint32(segment, uint32(len(part)))
		s.full <- append(segment, part...)
		s.next++
		s.sent += len(part)
		s.main.session.payloadSent.Add(int64(len(part)))
		if n += len(part); n == len(p) {
			return n, nil
		}
	}
}

// take waits for a segment that nobody uses.
func (s *spread) take() ([]byte, error) {
	timeout := s.deadline.passed()
	select {
	case <-s.over:
		return nil, s.fate
	case <-timeout:
		return nil, os.ErrDeadlineExceeded
	default:
	}
	if s.ended {
		return nil, net.ErrClosed
	}
	select {
	case segment := <-s.free:
		return segment, nil
	default:
		s.widen()
	}
	select {
	case segment := <-s.free:
		return segment, nil
	case <-s.over:
		return nil, s.fate
	case <-timeout:
		return nil, os.ErrDeadlineExceeded
	}
}

// widen doubles the flows, if that was of use the last time and the path has room for more.
func (s *spread) widen() {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 1 + len(s.flows)
	if s.joins > 0 || s.fate != nil || s.sent < wideFrom || n == maxFlows {
		return
	}
	t := s.main.session.transport
	path, now := s.main.session.conn.ConnectionStats(), time.Now()
	while := max(trial, trialRTTs*path.SmoothedRTT)
	crowded := s.courtesy.crowded(path.LatestRTT, while/2, now)
	if crowded && n > 1 || !s.gain.more(n, s.sent, while, now) {
		return
	}
	for i := range min(n, maxFlows-n) {
		s.joins++
		s.carriers.Add(1)
		t.wg.Go(func() { s.join(opening{kind: flow, id: s.id, lane: bulkLane + n + i}) })
	}
}

// join adds a flow. Its connection is there already if another stream has needed it.
func (s *spread) join(o opening) {
	t := s.main.session.transport
	c, err := t.open(s.joining, s.main.Peer(), o)
	if err != nil { // those that are there must do, and none is tried again
		s.carriers.Done()
		t.config.Log.Debug("a transfer gets no further connection", "peer", s.main.Peer(), "err", err)
		return
	}
	s.mu.Lock()
	s.flows = append(s.flows, c)
	s.joins--
	gone := s.fate != nil
	s.mu.Unlock()
	if gone {
		c.Reset(codeAborted)
	}
	s.carry(c)
}

// end sends what was written, and then the end. It doesn't wait for that.
func (s *spread) end() {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.ended {
		return
	}
	s.ended = true
	close(s.full)
	s.enough()
	s.main.session.streams.Add(1) // it lasts longer than its Conn
	s.main.session.transport.wg.Go(func() {
		defer s.main.session.streams.Add(-1)
		s.carriers.Wait()
		if _, err := s.main.send(binary.BigEndian.AppendUint64(nil, uint64(s.next)<<32), s.over); err != nil {
			s.abort(err, codeAborted)
			return
		}
		_ = s.main.stream.Close() // its errors say that it has ended already
		for _, c := range s.flows {
			_ = c.Close()
		}
	})
}

// close is end, but for a Write that is under way: it fails, and the peer doesn't take the part for the whole.
func (s *spread) close() {
	if !s.writing.TryLock() {
		s.abort(net.ErrClosed, codeAborted)
		s.writing.Lock()
	}
	s.writing.Unlock()
	s.end()
}

// abort drops what isn't sent yet. fate is what Write says from then on.
func (s *spread) abort(fate error, code uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fate != nil {
		return
	}
	s.fate = fate
	close(s.over)
	s.enough()
	s.main.stream.CancelWrite(quic.StreamErrorCode(code))
	for _, c := range s.flows {
		c.Reset(code)
	}
}
