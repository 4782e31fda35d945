//go:build root

package host

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/test/lab"
)

// dropLarger makes a connection lose every incoming segment of more than size bytes, with its TCP header.
func dropLarger(t *testing.T, conn net.Conn, size uint32) {
	t.Helper()
	program := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_LEN}, {Code: unix.BPF_JMP | unix.BPF_JGT, K: size, Jf: 1}, {Code: unix.BPF_RET}, {Code: unix.BPF_RET, K: size},
	}
	raw, err := conn.(*net.TCPConn).SyscallConn()
	require.NoError(t, err)
	require.NoError(t, raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]})
	}))
	require.NoError(t, err)
}

// The client loses the reply whenever the pod's kernel sends it. Only the agent's smaller segments get through.
func TestAReplyThatWasLostBeforeTheFreezeNeedsNoTimeout(t *testing.T) {
	m := begin(t)
	pod, counter := m.redis(t, "ams", 1<<20)
	text := strings.Repeat("x", 1230)
	var conns []net.Conn
	for _, address := range pod.Addresses {
		conn, err := m.slowRequest(lab.ClientSite, net.JoinHostPort(address, "6379"), "ECHO ")
		require.NoError(t, err)
		defer conn.Close()
		dropLarger(t, conn, 1250)
		_, err = io.WriteString(conn, text+"\r\n")
		require.NoError(t, err)
		conns = append(conns, conn)
	}
	m.requireCounting(t, counter)
	_, err := m.migrate(t.Context(), t, "ams", pod.Name, "fra")
	require.NoError(t, err)
	expect := func(conn net.Conn, want string) {
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(patience/4)))
		got, err := io.ReadAll(io.LimitReader(conn, int64(len(want))))
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
	for _, conn := range conns {
		expect(conn, fmt.Sprintf("$%d\r\n%s\r\n", len(text), text))
		_, err = io.WriteString(conn, "PING\r\n")
		require.NoError(t, err)
		expect(conn, "+PONG\r\n")
	}
	m.requireUnharmed(t, counter)
}
