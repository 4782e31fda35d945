package migration

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"time"

	"github.com/drover-mesh/drover/internal/task"
)

// Dialer connects from where a client stands.
type Dialer func(ctx context.Context, network, address string) (net.Conn, error)

// patience is how long a client waits for an answer before it calls its connection dead.
const patience = 90 * time.Second

// redisConn is one connection to a Redis (https://redis.io/docs/latest/develop/reference/protocol-spec, RESP2). A client
// library would allocate for each of the millions of values, and connect again by itself.
type redisConn struct {
	net.Conn
	r *bufio.Reader
	w *bufio.Writer
}

func newRedisConn(conn net.Conn) *redisConn {
	return &redisConn{Conn: conn, r: bufio.NewReaderSize(conn, 256<<10), w: bufio.NewWriterSize(conn, 256<<10)}
}

// send queues a command.
func (c *redisConn) send(args ...[]byte) error {
	var number [20]byte
	head := func(kind byte, n int) {
		_ = c.w.WriteByte(kind) // the last write's error is that of all
		_, _ = c.w.Write(strconv.AppendInt(number[:0], int64(n), 10))
		_, _ = c.w.WriteString("\r\n")
	}
	head('*', len(args))
	for _, arg := range args {
		head('$', len(arg))
		_, _ = c.w.Write(arg)
		_, _ = c.w.WriteString("\r\n")
	}
	_, err := c.w.Write(nil)
	return err
}

// reply reads an answer that is a number, or a simple string: then it is 0.
func (c *redisConn) reply() (int64, error) {
	kind, line, err := c.line()
	if err != nil {
		return 0, err
	}
	switch kind {
	case '+':
		return 0, nil
	case ':':
		return strconv.ParseInt(line, 10, 64)
	}
	return 0, fmt.Errorf("redis answered %q", string(kind)+line)
}

// value reads an answer that is a value of len(into) bytes.
func (c *redisConn) value(into []byte) error {
	kind, line, err := c.line()
	if err != nil {
		return err
	}
	if kind != '$' || line != strconv.Itoa(len(into)) {
		return fmt.Errorf("redis answered %q instead of %d bytes", string(kind)+line, len(into))
	}
	if _, err := io.ReadFull(c.r, into); err != nil {
		return err
	}
	_, err = c.r.Discard(2)
	return err
}

func (c *redisConn) line() (kind byte, rest string, err error) {
	if err := c.SetReadDeadline(time.Now().Add(patience)); err != nil {
		return 0, "", err
	}
	line, err := c.r.ReadSlice('\n')
	if err != nil {
		return 0, "", err
	}
	if len(line) < 3 {
		return 0, "", errors.New("redis answered an empty line")
	}
	if line[0] == '-' {
		return 0, "", fmt.Errorf("redis: %s", line[1:len(line)-2])
	}
	return line[0], string(line[1 : len(line)-2]), nil
}

// do sends a command and reads its number.
func (c *redisConn) do(args ...string) (int64, error) {
	raw := make([][]byte, len(args))
	for i, arg := range args {
		raw[i] = []byte(arg)
	}
	if err := c.send(raw...); err != nil {
		return 0, err
	}
	if err := c.w.Flush(); err != nil {
		return 0, err
	}
	return c.reply()
}

// dialPatiently connects to a program that is about to listen.
func dialPatiently(ctx context.Context, dial Dialer, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for {
		attempt, done := context.WithTimeout(ctx, time.Second)
		conn, err := dial(attempt, "tcp", address)
		done()
		if err == nil {
			return conn, nil
		}
		if task.Pause(ctx, 20*time.Millisecond) != nil {
			return nil, fmt.Errorf("connecting to %s: %w", address, err)
		}
	}
}
