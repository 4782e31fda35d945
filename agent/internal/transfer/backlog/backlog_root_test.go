//go:build root

package backlog

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAQueueIsReadInOrderAndStaysAsItWas(t *testing.T) {
	var r Reader
	defer r.Close()
	for _, c := range []struct {
		network, address string
		read             func(int) ([]Connection, error)
	}{
		{"unix", filepath.Join(t.TempDir(), "stream"), r.Unix},
		{"unixpacket", filepath.Join(t.TempDir(), "packets"), r.Unix},
		{"tcp", "127.0.0.1:0", r.TCP},
	} {
		t.Run(c.network, func(t *testing.T) {
			t.Setenv("GODEBUG", "multipathtcp=0")
			listener, err := net.Listen(c.network, c.address)
			require.NoError(t, err)
			defer listener.Close()
			var sent [][]byte
			for _, size := range []int{5, 50_000, 1} {
				client, err := net.Dial(c.network, listener.Addr().String())
				require.NoError(t, err)
				data := make([]byte, size)
				rand.Read(data)
				_, err = client.Write(data)
				require.NoError(t, err)
				require.NoError(t, client.Close())
				sent = append(sent, data)
			}
			file, err := listener.(interface{ File() (*os.File, error) }).File()
			require.NoError(t, err)
			defer file.Close()

			require.EventuallyWithT(t, func(t *assert.CollectT) { // TCP sends in the background
				waiting, err := c.read(int(file.Fd()))
				require.NoError(t, err)
				var found [][]byte
				for _, w := range waiting {
					found = append(found, slices.Concat(w.Messages...))
				}
				require.True(t, slices.EqualFunc(sent, found, bytes.Equal))
			}, 10*time.Second, 10*time.Millisecond)

			for _, want := range sent {
				server, err := listener.Accept()
				require.NoError(t, err)
				got := make([]byte, len(want))
				_, err = io.ReadFull(server, got)
				require.NoError(t, err)
				require.Equal(t, want, got)
				server.Close()
			}
		})
	}
}
