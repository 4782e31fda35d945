package quorum

import (
	"errors"
	"net"
	"os"
	"time"
)

// deadlineConn fails a read or a write that makes no progress for that long.
type deadlineConn struct {
	net.Conn
	read, write time.Duration
}

func (p deadlineConn) Read(b []byte) (int, error) {
	if err := p.SetReadDeadline(time.Now().Add(p.read)); err != nil {
		return 0, err
	}
	n, err := p.Conn.Read(b)
	return n, plainTimeout(err)
}

func (p deadlineConn) Write(b []byte) (n int, err error) {
	for n < len(b) {
		if err := p.SetWriteDeadline(time.Now().Add(p.write)); err != nil {
			return n, err
		}
		wrote, err := p.Conn.Write(b[n:min(n+maxPart, len(b))])
		if n += wrote; err != nil && (wrote == 0 || !errors.Is(err, os.ErrDeadlineExceeded)) {
			return n, plainTimeout(err)
		}
	}
	return n, nil
}

// plainTimeout gives all timeouts one text. Raft's codec keeps nothing else of an error, and QUIC has a text of its own.
func plainTimeout(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return os.ErrDeadlineExceeded
	}
	return err
}
