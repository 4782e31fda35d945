// Package lasting provides resumable streams, which survive the loss of their connection. The sender buffers unacknowledged
// data. When a connection breaks, it resumes on a new one from the first byte that the receiver has not read. Both processes
// must stay alive: a restarted receiver has lost all its streams.
//
// # Protocol
//
// A stream carries data in one direction and gets one answer. On each connection the sender first identifies the stream, in a
// format that the caller defines. The stream's bytes follow, and closing the write direction ends the stream. The receiver
// sends frames of package wire:
//
//	type  payload
//	1     how many bytes of the stream the receiver has read so far: 8 bytes, unsigned, big endian
//	2     the answer. The receiver reads no more data
//
// Every connection begins with a frame of type 1. On a stream's first connection the sender does not wait for it. On later
// connections the sender resumes from that offset.
package lasting

import (
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/drover-mesh/drover/transport/wire"
)

// Frame types.
const (
	frameTaken wire.Type = 1 + iota
	frameAnswer
)

const (
	// minWindow and maxWindow limit the bytes that a sender buffers: 1 Gbit/s x 100 ms is 12.5 MB in flight. Within these
	// limits the window is one round trip at windowRate bytes per second. That is three times 1 Gbit/s, to allow for queues and
	// retransmissions.
	minWindow, maxWindow = 4 << 20, 16 << 20
	windowRate           = 3 * 125e6
	// piece is the most bytes that a sender writes at a time.
	piece = 256 << 10
	// ackAfter is how many bytes a receiver reads before it sends an acknowledgement.
	ackAfter = 256 << 10
	// ackDelay is how long a stream must pause for the receiver to acknowledge less than that.
	ackDelay = 20 * time.Millisecond
	// maxAnswer is the maximum size of an answer, in bytes.
	maxAnswer = 1 << 20
)

// Conn is a connection that carries a stream. Close and Abandon end both directions and wake blocked reads and writes.
type Conn interface {
	io.ReadWriteCloser // after Close, the peer reads the remaining data and then io.EOF
	CloseWrite() error // the peer reads the remaining data and then io.EOF
	Abandon()          // the peer reads an error that its lost function treats as retryable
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
