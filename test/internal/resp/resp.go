// Package resp is the Redis client of the lab and the benchmarks.
package resp

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"time"
)

// timeout is how long a client waits for an answer before it calls its connection dead.
const timeout = 90 * time.Second

// Conn is one connection to a Redis (https://redis.io/docs/latest/develop/reference/protocol-spec, RESP2). A client
// library would allocate for each of the millions of values, and connect again by itself.
type Conn struct {
	net.Conn
	r *bufio.Reader
	w *bufio.Writer
}

// New takes over conn.
func New(conn net.Conn) *Conn {
	return &Conn{Conn: conn, r: bufio.NewReaderSize(conn, 256<<10), w: bufio.NewWriterSize(conn, 256<<10)}
}

// Send queues a command.
func (c *Conn) Send(args ...[]byte) error {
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

// Flush sends the queued commands.
func (c *Conn) Flush() error { return c.w.Flush() }

// Reply reads an answer that is a number, or a simple string: then it is 0.
func (c *Conn) Reply() (int64, error) {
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

// Value reads an answer that is a value of len(into) bytes.
func (c *Conn) Value(into []byte) error {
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

func (c *Conn) line() (kind byte, rest string, err error) {
	if err := c.SetReadDeadline(time.Now().Add(timeout)); err != nil {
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

// Do sends a command and reads its number.
func (c *Conn) Do(args ...string) (int64, error) {
	raw := make([][]byte, len(args))
	for i, arg := range args {
		raw[i] = []byte(arg)
	}
	if err := c.Send(raw...); err != nil {
		return 0, err
	}
	if err := c.Flush(); err != nil {
		return 0, err
	}
	return c.Reply()
}
