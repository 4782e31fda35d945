package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// patience limits the wait for a connection or a response.
const patience = 30 * time.Second

// flow copies from a reader at the source to a writer at the target, until the reader or ctx ends.
type flow func(ctx context.Context, to io.Writer, from io.Reader) error

// zeros is an endless reader. Nothing on the path compresses.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// counter counts the bytes that are written to it.
type counter struct{ atomic.Int64 }

func (c *counter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// tcp returns a flow on plain TCP, with the kernel's defaults except for the congestion control.
func (n *network) tcp(congestion string) flow {
	return func(ctx context.Context, to io.Writer, from io.Reader) error {
		var l *net.TCPListener
		if err := n.atTarget(func() (err error) {
			l, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(n.addrs[target], 0)))
			return err
		}); err != nil {
			return err
		}
		group, ctx := errgroup.WithContext(ctx)
		closeAfter(ctx, l)
		group.Go(func() error {
			conn, err := l.Accept()
			if err == nil {
				closeAfter(ctx, conn)
				_, err = io.Copy(to, conn)
			}
			return err
		})
		group.Go(func() error {
			conn, err := dialer(congestion).DialContext(ctx, "tcp", l.Addr().String())
			if err != nil {
				return err
			}
			closeAfter(ctx, conn)
			_, err = io.Copy(conn, from)
			sender := conn.(*net.TCPConn)
			return errors.Join(err, sender.CloseWrite())
		})
		return group.Wait()
	}
}

// closeAfter closes c when ctx ends. Unsent data is dropped, so that it can't disturb the next measurement.
func closeAfter(ctx context.Context, c io.Closer) {
	if conn, ok := c.(*net.TCPConn); ok {
		_ = conn.SetLinger(0)
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
}

func dialer(congestion string) *net.Dialer {
	return &net.Dialer{Timeout: patience, Control: func(_, _ string, socket syscall.RawConn) (err error) {
		controlErr := socket.Control(func(fd uintptr) {
			if err = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, congestion); err != nil {
				err = fmt.Errorf("the kernel offers no %[1]s (try modprobe tcp_%[1]s): %[2]w", congestion, err)
			}
		})
		return errors.Join(controlErr, err)
	}}
}
