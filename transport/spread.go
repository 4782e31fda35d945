package transport

import (
	"context"
	"encoding/binary"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

const (
	// maxFlows is the most connections that a wide stream uses. Packet loss limits what quic-go's Reno gets from each: about 12
	// Mbit/s at 0.01 % loss and a 100 ms round trip, whatever the link's capacity (RFC 5348, section 3.1).
	maxFlows = 16
	// wideFrom is how many bytes a stream sends before it adds a connection. A shorter stream ends before that would help.
	wideFrom = 1 << 20
	// trial and trialRTTs set the minimum time for measuring whether a new flow helps. Slow start takes about eight round
	// trips.
	trial     = 500 * time.Millisecond
	trialRTTs = 10
	// segmentSize is the maximum payload of a segment, in bytes. It is small so that a slow flow does not hold up the others.
	segmentSize = 16 << 10
	// maxTrain is the most segments that a fast flow sends in one write. A write is also limited to 1/trains of the congestion
	// window. Batching helps because a connection runs out of data after each write and sends a short packet.
	maxTrain = 8
	trains   = 4
	// segmentHeader is the size of a segment's header: number and size, 32 bits each, big-endian. The end marker has the next
	// number and size 0.
	segmentHeader = 8
)

// spread is the sending end of a wide stream. It cuts the data into segments. Each flow takes a new segment as soon as it has
// sent the previous one, so a fast connection carries more than a slow one. The first flow is the stream itself. On a lossy
// path a TCP connection replaces it, see spread_lossy.go. Without TCP, more QUIC flows are added as long as they make the stream faster.
type spread struct {
	main *Conn
	id   flowID

	free       chan []byte // unused segment buffers: two for each possible flow
	full       chan []byte // segments to send; it can hold all buffers
	deadline   *deadline
	carriers   sync.WaitGroup
	joining    context.Context //nolint:containedctx // context of the flows that are being dialled
	enough     context.CancelFunc
	dialledTCP time.Time     // when it last asked for TCP; guarded by writing
	wantsTCP   atomic.Bool   // a TCP connection is being dialled or used
	onTCP      chan struct{} // closed when it carries the stream
	complete   atomic.Bool   // the end marker is sent

	writing         sync.Mutex // held during Write
	next            uint32     // number of the next segment
	sent            int        // bytes
	ended           bool       // full is closed
	gain            gain
	congestionCheck congestionCheck

	mu      sync.Mutex
	flows   []*Conn       // the additional flows
	joins   int           // number of flows being dialled
	failure error         // why sending has stopped
	over    chan struct{} // closed when failure is set
}

func newSpread(main *Conn, id flowID) *spread {
	s := &spread{
		congestionCheck: congestionCheck{least: main.session.transport.leastRTT(main.Peer())},
		main:            main, id: id, deadline: newDeadline(), over: make(chan struct{}), onTCP: make(chan struct{}),
		free: make(chan []byte, 2*maxFlows), full: make(chan []byte, 2*maxFlows),
	}
	buffers := cap(s.free)
	if main.Large() {
		buffers = largeBuffers
	}
	for range buffers {
		s.free <- nil
	}
	s.joining, s.enough = context.WithCancel(main.session.transport.ctx)
	return s
}

// carry sends segments on a QUIC flow until there are no more, or TCP has taken over.
func (s *spread) carry(c *Conn) {
	defer s.carriers.Done()
	length := func() int { return min(int(c.session.checkLoss().CongestionWindow/trains/segmentSize), maxTrain) }
	err := s.pump(s.onTCP, length, func(train []byte) (int64, error) {
		n, err := c.send(train, s.over)
		return int64(n), err
	})
	if err != nil {
		s.abort(err, codeAborted)
	}
}

// pump passes trains of up to length segments to send, which returns how many bytes have been delivered since its last call.
// Urgent ones take a flow of their own, because each flow has to keep the order of its segments.
func (s *spread) pump(replaced <-chan struct{}, length func() int, send func(train []byte) (int64, error)) error {
	var train []byte
	var urgent *Conn
	for path := s.main.session.path; ; {
		segment, more := s.nextToSend(replaced)
		if !more {
			return nil
		}
		train = s.couple(train[:0], segment, length())
		expedited := path.takeUrgent(len(train))
		if expedited && (urgent == nil || urgent.session.retired.Load()) {
			urgent = s.openUrgent()
		}
		if expedited && urgent != nil {
			if _, err := urgent.send(train, s.over); err != nil {
				s.abort(err, codeAborted)
			}
			continue
		}
		delivered, err := send(train)
		if err != nil {
			return err
		}
		path.rate.add(delivered, len(s.full) > 0, s.main.session.conn.ConnectionStats().MinRTT, time.Now())
	}
}

// nextToSend waits for a segment. It returns false at the end of the stream, or once replaced is closed.
func (s *spread) nextToSend(replaced <-chan struct{}) (segment []byte, more bool) {
	select {
	case <-replaced:
		return nil, false
	case <-s.over:
		return nil, false
	default:
	}
	select {
	case segment, more = <-s.full:
	case <-replaced:
	case <-s.over:
	}
	return segment, more
}

// couple appends segment to train, followed by queued segments, up to n in total.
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

// Write returns once all of p is queued for sending.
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
		s.sent += len(part)
		s.considerTCP()
		s.full <- append(segment, part...)
		s.next++
		s.main.session.payloadSent.Add(int64(len(part)))
		if n += len(part); n == len(p) {
			return n, nil
		}
	}
}

// take waits for a free segment buffer.
func (s *spread) take() ([]byte, error) {
	timeout := s.deadline.passed()
	select {
	case <-s.over:
		return nil, s.failure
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
		return nil, s.failure
	case <-timeout:
		return nil, os.ErrDeadlineExceeded
	}
}

// widen doubles the number of QUIC flows if the last doubling helped and the path is not congested.
func (s *spread) widen() {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 1 + len(s.flows)
	if s.joins > 0 || s.failure != nil || s.sent < wideFrom || n >= maxFlows || s.leavesQUIC() || s.main.Large() {
		return
	}
	t := s.main.session.transport
	path, now := s.main.session.conn.ConnectionStats(), time.Now()
	while := max(trial, trialRTTs*path.SmoothedRTT)
	congested := s.congestionCheck.congested(path.LatestRTT, while/2, now)
	if congested && n > 1 || !s.gain.more(n, s.sent, while, now) {
		return
	}
	for i := range min(n, maxFlows-n) {
		s.joins++
		s.carriers.Add(1)
		t.wg.Go(func() { s.join(opening{kind: flow, id: s.id, lane: bulkLane + n + i}) })
	}
}

// join adds a flow. It reuses the lane's connection if another stream has already dialled it.
func (s *spread) join(o opening) {
	t := s.main.session.transport
	c, err := t.open(s.joining, s.main.Peer(), o)
	if err != nil { // continue with the existing flows; joins stays above 0, so there is no retry
		s.carriers.Done()
		t.config.Log.Debug("a transfer gets no further connection", "peer", s.main.Peer(), "err", err)
		return
	}
	s.addFlow(c)
	s.mu.Lock()
	s.joins--
	s.mu.Unlock()
	s.carry(c)
}

// addFlow makes a flow end with the stream.
func (s *spread) addFlow(c *Conn) {
	s.mu.Lock()
	s.flows = append(s.flows, c)
	gone := s.failure != nil
	s.mu.Unlock()
	if gone {
		c.Reset(codeAborted)
	}
}

// end sends the queued segments and then the end marker, in the background.
func (s *spread) end() {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.ended {
		return
	}
	s.ended = true
	close(s.full)
	s.enough()
	s.main.session.streams.Add(1) // the QUIC stream outlives its Conn
	s.main.session.transport.wg.Go(func() {
		defer s.main.session.streams.Add(-1)
		s.carriers.Wait()
		if _, err := s.main.send(binary.BigEndian.AppendUint64(nil, uint64(s.next)<<32), s.over); err != nil {
			s.abort(err, codeAborted)
			return
		}
		s.complete.Store(true)
		_ = s.main.stream.Close() // it fails only if the stream has already ended
		for _, c := range s.flows {
			_ = c.Close()
		}
	})
}

// close is like end, but aborts the stream if a Write is in progress. That Write fails, and the peer does not mistake the
// partial data for a complete stream.
func (s *spread) close() {
	if !s.writing.TryLock() {
		s.abort(net.ErrClosed, codeAborted)
		s.writing.Lock()
	}
	s.writing.Unlock()
	s.end()
}

// abort drops unsent data. Later calls of Write return failure.
func (s *spread) abort(failure error, code uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure != nil {
		return
	}
	s.failure = failure
	close(s.over)
	s.enough()
	s.main.stream.CancelWrite(quic.StreamErrorCode(code))
	for _, c := range s.flows {
		c.Reset(code)
	}
}
