package testapp

import (
	"bufio"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The Kubernetes tests rely on the client to notice what a bad move does.
func TestClientNoticesDamage(t *testing.T) {
	for name, c := range map[string]struct {
		second string
		wrong  int64
	}{
		"none":               {"a 6 2", 0},
		"restart":            {"b 6 2", 1},
		"lost increment":     {"a 5 2", 1},
		"repeated increment": {"a 7 3", 1},
	} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			defer listener.Close()
			go func() {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				lines := bufio.NewScanner(conn)
				for _, answer := range []string{"a 5 1", c.second} {
					lines.Scan()
					fmt.Fprintln(conn, answer)
				}
			}()
			client, err := Connect(t.Context(), new(net.Dialer).DialContext, listener.Addr().String())
			require.NoError(t, err)
			defer client.Close()
			require.Eventually(t, func() bool { return client.Result().Broken != "" }, 10*time.Second, time.Millisecond)
			require.EqualValues(t, 2, client.Result().Answers)
			require.Equal(t, c.wrong, client.Result().Wrong)
		})
	}
}
