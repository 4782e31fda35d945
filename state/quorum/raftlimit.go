package quorum

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/drover-mesh/drover/state"
)

// Limits of one message on a Raft stream. Older leaders send 64 entries at once, whatever their size.
const (
	maxRaftBytes  = 65 * state.MaxCommand
	maxRaftValues = 2048 // an entry has 13
)

// installSnapshot is the type of the request that raw data follows (rpcInstallSnapshot in Raft's net_transport.go).
const installSnapshot = 2

var errRaftLimit = errors.New("a Raft message is beyond the limit")

// limitedConn follows the MessagePack values that Raft reads, and fails before it passes on a header that would make the decoder
// allocate too much. A request is its type, which reads as a small integer, and a map. A response is a string and a map.
type limitedConn struct {
	net.Conn
	r        *bufio.Reader
	requests bool // it was accepted

	checked       int64 // bytes that may be passed on
	pending       int64 // values that the message still lacks
	bytes, values int64 // of the message so far
	last, before  byte  // how the last two messages began
	snapshot      bool  // the rest of the stream is one
}

func limit(c net.Conn, requests bool) *limitedConn {
	return &limitedConn{Conn: c, r: bufio.NewReader(c), requests: requests}
}

func (c *limitedConn) Read(b []byte) (int, error) {
	if c.checked == 0 {
		if err := c.check(); err != nil {
			return 0, err
		}
	}
	n, err := c.r.Read(b[:min(int64(len(b)), c.checked)])
	c.checked -= int64(n)
	return n, err
}

// Write ends a snapshot at its response, because Raft would decode what follows. One goroutine serves an accepted stream.
func (c *limitedConn) Write(b []byte) (int, error) {
	if c.requests && c.snapshot {
		c.checked = 0
	}
	return c.Conn.Write(b)
}

// check admits the next value, without those that it contains.
func (c *limitedConn) check() error {
	switch {
	case c.snapshot:
		return io.EOF
	case c.requests && c.pending == 0 && c.before == installSnapshot:
		c.snapshot, c.checked = true, maxSnapshot
		return nil
	}
	first, size, children, err := peekValue(c.r)
	if err != nil {
		return err
	}
	if c.pending == 0 {
		if c.requests && c.last == installSnapshot && children == 0 {
			return errors.New("a snapshot has no description")
		}
		c.pending, c.bytes, c.values, c.before, c.last = 1, 0, 1, c.last, first
	}
	if c.bytes+size > maxRaftBytes || c.values+children > maxRaftValues {
		return fmt.Errorf("%w of %d MiB and %d values", errRaftLimit, maxRaftBytes>>20, maxRaftValues)
	}
	c.checked, c.pending, c.bytes, c.values = size, c.pending+children-1, c.bytes+size, c.values+children
	return nil
}

// peekValue returns the size of the next value, and the number of values in it, which that size leaves out. See "Formats" in
// https://github.com/msgpack/msgpack/blob/master/spec.md.
func peekValue(r *bufio.Reader) (first byte, size, children int64, err error) {
	head, err := r.Peek(1)
	if err != nil {
		return 0, 0, 0, err
	}
	first, size = head[0], 1
	length := func(width int) (n int64) {
		head, err = r.Peek(1 + width)
		for _, b := range head[1:] {
			n = n<<8 | int64(b)
		}
		size += int64(width)
		return n
	}
	var payload int64
	switch {
	case first < 0x80, first >= 0xe0: // fixint
	case first < 0x90: // fixmap
		children = 2 * int64(first&0x0f)
	case first < 0xa0: // fixarray
		children = int64(first & 0x0f)
	case first < 0xc0: // fixstr
		payload = int64(first & 0x1f)
	case first < 0xc4: // nil, bool
	case first < 0xc7: // bin
		payload = length(1 << (first - 0xc4))
	case first < 0xca: // ext
		payload = length(1<<(first-0xc7)) + 1
	case first < 0xd4: // float, uint, int
		payload = 1 << (first & 3)
	case first < 0xd9: // fixext
		payload = 1<<(first-0xd4) + 1
	case first < 0xdc: // str
		payload = length(1 << (first - 0xd9))
	case first < 0xde: // array
		children = length(2 << (first - 0xdc))
	default: // map
		children = 2 * length(2<<(first-0xde))
	}
	return first, size + payload, children, err
}
