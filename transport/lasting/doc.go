// Package lasting has streams that outlast the connections they go over. When one breaks, the sender goes on over another from the
// first byte that the receiver hasn't taken: it keeps what is under way, and nothing else is sent twice. Both ends have to live on;
// a receiver that has started again has none of its streams.
//
// # Protocol
//
// A stream goes one way, and is answered once. First the sender says on each connection which stream this is, in words that are its
// caller's. Then come the stream's bytes, and the end of the connection's direction is the stream's. What goes the other way are
// frames of package wire:
//
//	type  payload
//	1     how many bytes of the stream the receiver has taken so far: 8 bytes, unsigned, big endian
//	2     the answer. Nothing more is taken
//
// A connection begins with the former. On the first of a stream the sender doesn't wait for it; on the others it goes on from there.
package lasting

import (
	"encoding/binary"
	"fmt"
	"io"

	"github.com/drover-mesh/drover/transport/wire"
)

// The types of frames.
const (
	frameTaken wire.Type = 1 + iota
	frameAnswer
)

const (
	// minWindow and maxWindow bound what a sender keeps, in bytes: 1 Gbit/s x 100 ms are 12.5 MB under way. Between them it is what crosses
	// in a round trip at windowRate, in bytes a second: three times that, for queues and for what is sent again.
	minWindow, maxWindow = 4 << 20, 16 << 20
	windowRate           = 3 * 125e6
	// piece is how much of that is written at a time.
	piece = 256 << 10
	// tellAfter is after how many bytes a receiver says how many it has taken.
	tellAfter = 256 << 10
	// maxAnswer bounds an answer, in bytes.
	maxAnswer = 1 << 20
)

// Conn is a connection as a stream uses it. Close and Abandon end both directions and wake whoever reads or writes.
type Conn interface {
	io.ReadWriteCloser // the other end reads io.EOF after Close
	CloseWrite() error // and after this: in either case once it has read what was written
	Abandon()          // it reads an error, of which its lost says that another connection may do better
}

func writeTaken(w io.Writer, n int64) error {
	return wire.WriteFrame(w, frameTaken, binary.BigEndian.AppendUint64(nil, uint64(n)))
}

func takenOf(payload []byte) (int64, error) {
	if len(payload) != 8 {
		return 0, fmt.Errorf("a number of %d bytes", len(payload))
	}
	return int64(binary.BigEndian.Uint64(payload)), nil
}
