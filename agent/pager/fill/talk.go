package fill

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"time"
)

// talk sends a request once. The caller may retry unless the error means that the pager is gone.
func (p *Pager) talk(ctx context.Context, r request, deadline time.Time) (answer, error) {
	conn, stop, err := p.dial(ctx, r)
	if err != nil {
		return answer{}, err
	}
	defer conn.Close()
	defer stop()
	if err := conn.SetReadDeadline(deadline); err != nil {
		return answer{}, err
	}
	return read(conn, make([]byte, maxMessage))
}

// stream reads the faults of one connection.
func (p *Pager) stream(ctx context.Context, got func([]Fault) error) error {
	conn, stop, err := p.dial(ctx, request{Op: opFaults})
	if err != nil {
		return err
	}
	defer conn.Close()
	defer stop()
	buf := make([]byte, maxMessage)
	for {
		a, err := read(conn, buf)
		if err != nil {
			return err
		}
		if err := got(a.Faults); err != nil {
			return &gotError{err}
		}
	}
}

// dial connects and sends a request. The connection closes when ctx is done, unless stop is called first.
func (p *Pager) dial(ctx context.Context, r request) (conn net.Conn, stop func() bool, err error) {
	dialer := net.Dialer{}
	conn, err = dialer.DialContext(ctx, "unixpacket", filepath.Join(p.dir, socketName))
	if err != nil {
		return nil, nil, p.goneReason(err)
	}
	text, err := json.Marshal(r)
	if err == nil {
		_, err = conn.Write(text)
	}
	if err != nil {
		_ = conn.Close()
		return nil, nil, fmt.Errorf("reaching the pager: %w", err)
	}
	return conn, context.AfterFunc(ctx, func() { _ = conn.Close() }), nil
}

func read(conn net.Conn, buf []byte) (answer, error) {
	n, err := conn.Read(buf)
	if err == nil && n == 0 {
		err = io.EOF
	}
	if err != nil {
		return answer{}, fmt.Errorf("reading the pager's answer: %w", err)
	}
	var a answer
	if err := json.Unmarshal(buf[:n], &a); err != nil {
		return answer{}, fmt.Errorf("reading the pager's answer: %w", err)
	}
	return a, nil
}
