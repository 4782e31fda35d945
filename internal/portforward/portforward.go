// Package portforward carries a TCP connection over a stream of the API.
package portforward

import (
	"errors"
	"io"
	"net"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// An End sends and receives the messages of one connection. A message without data ends its direction.
type End interface {
	Send(*droverv1.PortData) error
	Receive() (*droverv1.PortData, error)
}

// Join passes messages on in both directions, until both have ended or one fails. After a failure, the other direction goes on
// until the caller closes the ends.
func Join(a, b End) error {
	ended := make(chan error, 2)
	go func() { ended <- pass(a, b) }()
	go func() { ended <- pass(b, a) }()
	if err := <-ended; err != nil {
		return err
	}
	return <-ended
}

func pass(from, to End) error {
	for {
		message, err := from.Receive()
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF // it must not look like a complete transfer
		} else if err != nil {
			return err
		}
		err = to.Send(&droverv1.PortData{Part: &droverv1.PortData_Data{Data: message.GetData()}})
		if errors.Is(err, io.EOF) { // the other direction gets the reason
			return nil
		} else if err != nil || len(message.GetData()) == 0 {
			return err
		}
	}
}

// Conn is a TCP connection as an [End].
type Conn struct {
	tcp    *net.TCPConn
	buffer []byte
}

// NewConn takes over a connection.
func NewConn(tcp *net.TCPConn) *Conn { return &Conn{tcp, make([]byte, 32<<10)} }

// Send implements [End].
func (c *Conn) Send(message *droverv1.PortData) error {
	if len(message.GetData()) == 0 {
		return c.tcp.CloseWrite()
	}
	_, err := c.tcp.Write(message.GetData())
	return err
}

// Receive implements [End]. The message is valid until the next call.
func (c *Conn) Receive() (*droverv1.PortData, error) {
	n, err := c.tcp.Read(c.buffer)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return &droverv1.PortData{Part: &droverv1.PortData_Data{Data: c.buffer[:n]}}, nil
}

// Close closes the connection. After a failure it resets it, so that its peer can tell.
func (c *Conn) Close(failure error) {
	if failure != nil {
		_ = c.tcp.SetLinger(0) // fails only if it is closed already
	}
	c.tcp.Close()
}
