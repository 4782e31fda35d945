package transport

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"github.com/quic-go/quic-go"
)

// ErrUnreachable means that no connection to a node could be made. No data was sent.
var ErrUnreachable = errors.New("node can't be reached")

// ErrRefused means that a node was reached but does not accept streams of that kind, temporarily or at all.
var ErrRefused = errors.New("stream refused")

// ErrLost means that a stream's connection broke: the node's agent died, restarted or shut down, or the link was cut. The node
// may or may not have received the last writes.
var ErrLost = errors.New("connection lost")

// ResetError means that one side aborted a stream. The connection still works.
type ResetError struct {
	Peer string // the node at the other end
	Code uint64 // as given to Conn.Reset; codes below FirstUserCode are the transport's own
}

func (e *ResetError) Error() string {
	return fmt.Sprintf("node %s reset the stream (code %d)", e.Peer, e.Code)
}

// streamError translates a quic-go stream error into this package's errors. It returns io.EOF, os.ErrDeadlineExceeded and
// net.ErrClosed unwrapped, so that users of net.Conn recognise them.
func (c *Conn) streamError(err error) error {
	var reset *quic.StreamError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, io.EOF):
		return io.EOF
	case c.closed.Load(), errors.Is(err, quic.ErrStreamClosed):
		return net.ErrClosed
	case errors.Is(err, os.ErrDeadlineExceeded):
		return os.ErrDeadlineExceeded
	case errors.As(err, &reset):
		if !reset.Remote {
			return net.ErrClosed
		}
		switch reset.ErrorCode {
		case codeUnknownKind:
			return fmt.Errorf("%w: node %s doesn't serve %s streams", ErrRefused, c.Peer(), c.kind)
		case codeBusy:
			return fmt.Errorf("%w: node %s has too many %s streams waiting", ErrRefused, c.Peer(), c.kind)
		}
		return &ResetError{Peer: c.Peer(), Code: uint64(reset.ErrorCode)}
	default:
		return &lostError{peer: c.Peer(), cause: err}
	}
}

// lostError is ErrLost with its cause. It does not unwrap to the cause: quic-go's errors match timeouts and closed connections,
// which a server using net.Conn would mistake for its own deadline or Close.
type lostError struct {
	peer  string
	cause error
}

func (e *lostError) Is(target error) bool { return target == ErrLost }

func (e *lostError) Error() string {
	return fmt.Sprintf("connection to node %s lost: %s", e.peer, explain(e.cause))
}

// explain turns quic-go's connection errors into sentences.
func explain(err error) string {
	var (
		idle  *quic.IdleTimeoutError
		shake *quic.HandshakeTimeoutError
		reset *quic.StatelessResetError
		app   *quic.ApplicationError
		tls   *quic.TransportError
	)
	switch {
	case errors.As(err, &idle):
		return fmt.Sprintf("nothing heard for %v", idleTimeout)
	case errors.As(err, &shake):
		return fmt.Sprintf("no answer within %v", dialTimeout)
	case errors.As(err, &reset):
		// It has forgotten the connection, and does not say why.
		return fmt.Sprintf("its agent was restarted, or had heard nothing for %v", idleTimeout)
	case errors.As(err, &app) && app.ErrorMessage != "":
		return app.ErrorMessage
	case errors.As(err, &tls) && tls.ErrorCode.IsCryptoError() && tls.Remote:
		return "it refused this node's certificate or protocol, and its log says why (if this node was removed: drover mesh leave, then join anew): " + tls.Error()
	case errors.As(err, &tls) && tls.ErrorCode.IsCryptoError() && tls.ErrorMessage != "":
		return tls.ErrorMessage
	default:
		return err.Error()
	}
}
