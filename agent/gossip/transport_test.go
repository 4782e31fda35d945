package gossip

import (
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestPacketsFitNarrowPaths(t *testing.T) {
	const path, ipHeader, udpHeader, tcpHeader = 1280, 40, 8, 32
	var config *memberlist.Config
	start(t, "ams", "127.0.0.1:0", 1, nil, func(c *Config) { c.tune = func(c *memberlist.Config) { config = c } })
	require.LessOrEqual(t, config.UDPBufferSize+ipHeader+udpHeader, path)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	dialled, err := config.Transport.DialTimeout(listener.Addr().String(), time.Minute)
	require.NoError(t, err)
	defer dialled.Close()
	accepted, err := listener.Accept()
	require.NoError(t, err)
	defer accepted.Close()
	for _, conn := range []net.Conn{dialled, accepted} {
		file, err := conn.(*net.TCPConn).File()
		require.NoError(t, err)
		defer file.Close()
		segment, err := unix.GetsockoptInt(int(file.Fd()), unix.IPPROTO_TCP, unix.TCP_MAXSEG)
		require.NoError(t, err)
		require.LessOrEqual(t, segment+ipHeader+tcpHeader, path)
	}
}
