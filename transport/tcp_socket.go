package transport

import (
	"errors"
	"fmt"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// tcpBuffer holds three round trips of 150 ms at 300 Mbit/s. A segment that is lost twice stays unacknowledged that long.
	tcpBuffer = 16 << 20
	// tcpUnsent limits the data that waits in the kernel, so that a write takes as long as the link does.
	tcpUnsent = 128 << 10
	// tcpSegment fits a path of 1280 bytes, for the same reason as packetSize.
	tcpSegment = 1220
	// perSegment is what IPv4 and TCP with timestamps add to a packet.
	perSegment = 20 + 32
)

// tuneSender is a net.Dialer's Control. It fails without BBR, since TCP would then be no better than QUIC.
func tuneSender(_, _ string, socket syscall.RawConn) (err error) {
	controlErr := socket.Control(func(fd uintptr) {
		if err = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "bbr"); err != nil {
			err = fmt.Errorf("the kernel offers no BBR (modprobe tcp_bbr): %w", err)
			return
		}
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, tcpBuffer) // without CAP_NET_ADMIN the kernel sizes it
		err = errors.Join(
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, tcpUnsent),
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, tcpSegment),
		)
	})
	return errors.Join(controlErr, err)
}

// tuneReceiver is a net.ListenConfig's Control. The buffer has to be set on the listener, because it decides the window's scale.
func tuneReceiver(_, _ string, socket syscall.RawConn) error {
	return socket.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, tcpBuffer) // as in tuneSender
	})
}

// tcpInfo returns the kernel's statistics of a connection.
func tcpInfo(conn *net.TCPConn) (info *unix.TCPInfo, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	controlErr := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	return info, errors.Join(controlErr, err)
}
