package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
)

// gather is the receiving end of a [spread]. It puts the segments from several flows in order. It buffers one segment per flow;
// later segments wait in the connection.
type gather struct {
	main     *Conn
	come     chan segment
	deadline *deadline

	reading sync.Mutex         // held during Read
	begun   bool               // a goroutine is reading the first flow
	next    uint32             // number of the segment that is read next
	early   map[uint32]segment // segments that arrived out of order
	now     segment
	rest    []byte // the unread part of now

	mu      sync.Mutex
	flows   []*Conn
	failure error         // why the stream has ended
	over    chan struct{} // closed when failure is set
	ended   func()        // called when failure is set
}

// segment is a part of a wide stream.
type segment struct {
	number  uint32
	content []byte        // empty marks the end of the stream
	read    chan struct{} // signalled when content has been read
}

func newGather(main *Conn, ended func()) *gather {
	return &gather{
		main: main, come: make(chan segment), deadline: newDeadline(), early: map[uint32]segment{}, over: make(chan struct{}), ended: ended,
	}
}

// reader adapts a function to io.Reader.
type reader func([]byte) (int, error)

func (r reader) Read(p []byte) (int, error) { return r(p) }

// join receives segments from an additional flow until the flow ends.
func (g *gather) join(c *Conn) {
	g.mu.Lock()
	gone := g.failure != nil
	g.flows = append(g.flows, c)
	g.mu.Unlock()
	if gone {
		c.Reset(codeClosed)
		return
	}
	g.follow(c, false)
	_ = c.Close()
}

// follow reads the segments of one flow. The end marker arrives on the first flow.
func (g *gather) follow(r io.Reader, first bool) {
	read := make(chan struct{}, 1)
	buffer := make([]byte, segmentSize)
	for {
		s, err := nextSegment(r, buffer)
		if !first && unused(err) {
			return
		}
		if err != nil {
			g.abort(err)
			return
		}
		if s.read = read; !g.deliver(s) || len(s.content) == 0 {
			return
		}
	}
}

// deliver passes a segment to Read, and waits until its content has been read. It returns false if the stream has ended.
func (g *gather) deliver(s segment) bool {
	select {
	case g.come <- s:
	case <-g.over:
		return false
	}
	if len(s.content) == 0 {
		return true
	}
	select {
	case <-s.read:
		return true
	case <-g.over:
		return false
	}
}

// unused reports whether a flow ended between two segments, or was abandoned before it carried any.
func unused(err error) bool {
	var reset *ResetError
	return errors.Is(err, io.EOF) || errors.As(err, &reset) && reset.Code == codeClosed
}

// nextSegment reads a segment into buffer. It returns io.EOF only if the flow ended before the segment's first byte.
func nextSegment(r io.Reader, buffer []byte) (segment, error) {
	var header [segmentHeader]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return segment{}, err
	}
	size := binary.BigEndian.Uint32(header[4:])
	if size > segmentSize {
		return segment{}, fmt.Errorf("a segment of %d bytes came, which is too large", size)
	}
	_, err := io.ReadFull(r, buffer[:size])
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return segment{number: binary.BigEndian.Uint32(header[:]), content: buffer[:size]}, err
}

// Read reads the next bytes of the stream, in order.
func (g *gather) Read(p []byte) (int, error) {
	g.reading.Lock()
	defer g.reading.Unlock()
	if !g.begun {
		g.begun = true
		g.main.session.transport.wg.Go(func() { g.follow(reader(g.main.receive), true) })
	}
	timeout, connection := g.deadline.passed(), g.main.session.conn.Context()
	select {
	case <-timeout:
		return 0, os.ErrDeadlineExceeded
	default:
	}
	for len(g.rest) == 0 {
		s, come := g.early[g.next]
		if come && len(s.content) == 0 {
			return 0, io.EOF
		}
		if come {
			delete(g.early, g.next)
			g.now, g.rest = s, s.content
			g.next++
			break
		}
		select {
		case s := <-g.come:
			g.early[s.number] = s
		case <-connection.Done(): // the first flow may be waiting for a segment of another, and not notice
			g.abort(g.main.streamError(context.Cause(connection)))
		case <-g.over:
			return 0, g.failure
		case <-timeout:
			return 0, os.ErrDeadlineExceeded
		}
	}
	n := copy(p, g.rest)
	g.main.session.payloadReceived.Add(int64(n))
	if g.rest = g.rest[n:]; len(g.rest) == 0 {
		g.now.read <- struct{}{}
	}
	return n, nil
}

// close discards the rest of the stream.
func (g *gather) close() { g.abort(net.ErrClosed) }

func (g *gather) abort(failure error) {
	if errors.Is(failure, io.EOF) {
		failure = io.ErrUnexpectedEOF
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.failure != nil {
		return
	}
	g.failure = failure
	close(g.over)
	g.ended()
	for _, c := range g.flows {
		c.Reset(codeClosed)
	}
}
