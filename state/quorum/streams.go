package quorum

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Kind says what a stream between two nodes is for.
type Kind int

// The kinds of streams.
const (
	// Raft is the protocol between servers.
	Raft Kind = iota
	// Follow is the stream from a server to its followers.
	Follow
)

// streams accepts and dials a server's streams of one kind (raft.StreamLayer). Its address is the node's name. It tracks every
// connection so that it can close them, because Raft's transport never closes those that it accepted.
type streams struct {
	net.Listener
	raftDial
	name       name
	kind       Kind
	generation uint64 // this server's recovery generation, for Raft streams
	receiving  *transfers
	admit      func(net.Conn, Kind) error

	mu     sync.Mutex
	open   map[*conn]struct{}
	closed bool
	served sync.WaitGroup // accepted connections that are still in use
}

// listen starts accepting the streams of one kind.
func (q *Quorum) listen(kind Kind) *streams {
	s := &streams{
		Listener: q.cfg.Listen(kind), name: name(q.cfg.Node), kind: kind, open: map[*conn]struct{}{}, admit: q.admitStream, receiving: &q.receiving,
	}
	s.raftDial = s.dialWith(q.ctx, q.cfg.Dial, q.cfg.timing.rpc)
	return s
}

// name is a node's name as an address.
type name string

func (name) Network() string  { return "drover" }
func (n name) String() string { return string(n) }

// Addr implements net.Listener: Raft tells the others how to dial this node.
func (s *streams) Addr() net.Addr { return s.name }

// Accept implements net.Listener.
func (s *streams) Accept() (net.Conn, error) {
	c, err := s.Listener.Accept()
	if err != nil {
		return nil, err
	}
	tracked, err := s.track(c, &s.served)
	if err != nil || s.kind != Raft {
		return tracked, err
	}
	if stream, ok := c.(interface{ Large() bool }); ok && stream.Large() {
		tracked = s.receiving.count(tracked)
	}
	return limit(tracked, true), nil
}

// A raftDial opens a Raft stream to a node.
type raftDial func(node string) (net.Conn, error)

// Dial implements raft.StreamLayer.
func (dial raftDial) Dial(address raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	c, err := dial(string(address))
	if err != nil {
		return nil, fmt.Errorf("dialling %s: %w", address, err)
	}
	return c, nil
}

// dialWith returns a raftDial whose streams fail after timeout without progress.
func (s *streams) dialWith(ctx context.Context, dial dialFunc, timeout time.Duration) raftDial {
	return func(node string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		c, err := dial(ctx, node, Raft)
		if err != nil {
			return nil, err
		}
		c = deadlineConn{c, timeout, timeout}
		if err := writeGeneration(c, s.generation); err != nil {
			_ = c.Close()
			return nil, err
		}
		return s.track(limit(c, false), nil)
	}
}

// track registers a connection, and adds it to group if that is not nil.
func (s *streams) track(c net.Conn, group *sync.WaitGroup) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = c.Close()
		return nil, net.ErrClosed
	}
	tracked := &conn{Conn: c, owner: s, group: group, needHeader: group != nil && s.kind == Raft}
	s.open[tracked] = struct{}{}
	if group != nil {
		group.Add(1)
	}
	return tracked, nil
}

// shut closes the listener and all connections, including those in use.
func (s *streams) shut() {
	s.mu.Lock()
	s.closed = true
	open := s.open
	s.open = map[*conn]struct{}{}
	s.mu.Unlock()
	_ = s.Listener.Close()
	for c := range open {
		_ = c.Conn.Close()
	}
}

// wait returns when no accepted connection is in use. Dialled ones may sit idle in Raft's pool.
func (s *streams) wait() { s.served.Wait() }

// conn is a connection that deregisters itself when it is closed.
type conn struct {
	net.Conn
	owner *streams
	group *sync.WaitGroup
	once  sync.Once

	needHeader bool   // the generation header has not been read yet
	rest       []byte // read while looking for the header
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (n int, err error) {
	if c.needHeader {
		if c.rest, err = readGeneration(c.Conn, c.owner.generation); err != nil {
			return 0, err
		}
		c.needHeader = false
	}
	if len(c.rest) > 0 {
		n = copy(b, c.rest)
		c.rest = c.rest[n:]
		return n, nil
	}
	n, err = c.Conn.Read(b)
	if c.group != nil && n > 0 { // after each read, because the peer may lose its right while the stream is open
		if err := c.owner.admit(c.Conn, c.owner.kind); err != nil {
			return 0, err
		}
	}
	return n, err
}

// Close implements net.Conn.
func (c *conn) Close() (err error) {
	c.once.Do(func() {
		err = c.Conn.Close()
		c.owner.mu.Lock()
		delete(c.owner.open, c)
		c.owner.mu.Unlock()
		if c.group != nil {
			c.group.Done()
		}
	})
	return err
}
