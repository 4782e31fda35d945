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

const (
	// responseTimeout limits the wait for a connection or a response.
	responseTimeout = 30 * time.Second
	// tcpBuffer keeps the comparison fair. The kernel's default limit of 4 MiB would halve TCP's rate on a long, lossy link.
	tcpBuffer = 32 << 20
)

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

// tcp returns a flow on plain TCP with that congestion control.
func (n *network) tcp(congestion string) flow {
	return func(ctx context.Context, to io.Writer, from io.Reader) error {
		var l net.Listener
		config := net.ListenConfig{Control: tune(congestion)}
		config.SetMultipathTCP(false)
		if err := n.atTarget(func() (err error) {
			l, err = config.Listen(ctx, "tcp", netip.AddrPortFrom(n.addrs[target], 0).String())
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
			dialer := net.Dialer{Timeout: responseTimeout, Control: tune(congestion)}
			conn, err := dialer.DialContext(ctx, "tcp", l.Addr().String())
			if err != nil {
				return err
			}
			closeAfter(ctx, conn)
			_, err = io.Copy(conn, from)
			return errors.Join(err, conn.(*net.TCPConn).CloseWrite())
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

func tune(congestion string) func(network, address string, socket syscall.RawConn) error {
	return func(_, _ string, socket syscall.RawConn) (err error) {
		controlErr := socket.Control(func(fd uintptr) {
			if err = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, congestion); err != nil {
				err = fmt.Errorf("the kernel offers no %[1]s (try modprobe tcp_%[1]s): %[2]w", congestion, err)
			}
			err = errors.Join(err,
				unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, tcpBuffer),
				unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, tcpBuffer),
			)
		})
		return errors.Join(controlErr, err)
	}
}
