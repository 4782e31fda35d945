package check

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/drover-mesh/drover/internal/drill/scenario"
)

const (
	keepAliveInterval = time.Second
	// keepAliveCount is the most that Linux accepts. An idle connection outlasts that many seconds of silence.
	keepAliveCount = 127
)

// connection holds one connection open. A timeout does not break it: the next attempt continues the same exchange.
type connection struct {
	target Target
	spec   scenario.Connection
	broken error // why the first connection ended

	conn     net.Conn
	sent     int    // of the current message
	received []byte // since the last expected answer
}

func (c *connection) try(ctx context.Context) error {
	if c.conn == nil {
		if err := c.open(ctx); err != nil {
			return err
		}
	}
	err := c.exchange(ctx)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("expected %q, received %q", c.spec.Expect, c.received[:min(len(c.received), maxQuoted)])
	case errors.Is(err, io.EOF):
		err = errors.New("the pod closed it")
	}
	c.close()
	err = fmt.Errorf("the connection broke: %w", err)
	c.broken = cmp.Or(c.broken, err)
	return err
}

func (c *connection) open(ctx context.Context) error {
	conn, err := c.target.Dial(ctx, "tcp", c.target.address(c.spec.Port))
	if err != nil {
		return err
	}
	c.conn, c.sent, c.received = conn, 0, nil
	if tcp, ok := conn.(*net.TCPConn); ok {
		return tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: keepAliveInterval, Interval: keepAliveInterval, Count: keepAliveCount})
	}
	return nil
}

func (c *connection) close() {
	if c != nil && c.conn != nil {
		_ = c.conn.Close() // nothing depends on unsent data
		c.conn = nil
	}
}

func (c *connection) exchange(ctx context.Context) error {
	conn := c.conn
	_ = conn.SetDeadline(time.Time{}) // if that fails, so does the next read
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	if c.sent < len(c.spec.Send) {
		n, err := io.WriteString(conn, c.spec.Send[c.sent:])
		if c.sent += n; err != nil {
			return err
		}
	}
	read := c.awaitAnswer
	if c.spec.Expect == "" {
		read = c.discard
	}
	if err := read(); err != nil {
		return err
	}
	c.sent = 0
	return nil
}

func (c *connection) awaitAnswer() error {
	buffer := make([]byte, 16<<10)
	for !bytes.Contains(c.received, []byte(c.spec.Expect)) {
		if len(c.received) > maxAnswer {
			return fmt.Errorf("%d bytes arrived without %q", maxAnswer, c.spec.Expect)
		}
		n, err := c.conn.Read(buffer)
		if c.received = append(c.received, buffer[:n]...); err != nil {
			return err
		}
	}
	c.received = nil // a second match in this answer must not count for the next message
	return nil
}

// discard reads what has arrived, to learn whether the connection has ended.
func (c *connection) discard() error {
	_ = c.conn.SetReadDeadline(time.Now().Add(5 * time.Millisecond)) // if that fails, so does the read
	if _, err := io.CopyN(io.Discard, c.conn, maxAnswer); !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return nil
}
