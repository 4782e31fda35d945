package resp

import (
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzReply(f *testing.F) {
	for _, seed := range []string{":42\r\n", "+OK\r\n", "-ERR no\r\n", "$2\r\nhi\r\n", "\n", ":"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, answer string) {
		client, server := net.Pipe()
		defer client.Close()
		go func() {
			defer server.Close()
			_, _ = server.Write([]byte(answer)) // the client may not read all of it
		}()
		if n, err := New(client).Reply(); err == nil && n != 0 {
			require.True(t, strings.HasPrefix(answer, ":"), "%q is no number", answer)
		}
	})
}
