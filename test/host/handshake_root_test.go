//go:build root

package host

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// Clients a round trip away open a connection for each question, as those of a web server do. So some are always half open, and none of
// them is reset when the pod moves, or stays after all.
func TestConnectionsAreOpenedWhileAPodMoves(t *testing.T) {
	m := begin(t)
	pod := m.run(t, "ams", workload.Redis)
	m.redisClient(t, lab.ClientSite, pod) // it answers
	var answered atomic.Int64
	over, end := context.WithCancel(t.Context())
	defer end()
	clients, asking := errgroup.WithContext(over)
	for i := range 8 {
		clients.Go(func() error {
			for asking.Err() == nil {
				if err := m.askOnce(t.Context(), pod.Addresses[i%2]); err != nil {
					return err
				}
				answered.Add(1)
			}
			return nil
		})
	}
	goOn := func() {
		enough := answered.Load() + 16
		require.True(t, waitFor(func() bool { return answered.Load() >= enough || asking.Err() != nil }))
	}
	goOn()
	cancelled, cancel := context.WithCancel(t.Context())
	met := m.meet(t, "ams", "source.dumped", func() { cancel(); m.awaitNoMove(t) })
	_, err := m.migrate(cancelled, t, "ams", pod.Name, "fra")
	require.True(t, met(), err)
	require.Equal(t, "ams", m.awaitSettled(t, pod.Name).Node)
	for _, to := range []string{"fra", "nyc", "ams"} {
		goOn()
		_, err := m.migrate(t.Context(), t, to, pod.Name, to)
		require.NoError(t, err)
	}
	goOn()
	end()
	require.NoError(t, clients.Wait())
}

// askOnce asks a Redis over a connection of its own.
func (m *mesh) askOnce(ctx context.Context, address string) error {
	conn, err := m.Dialer(lab.ClientSite)(ctx, "tcp", net.JoinHostPort(address, "6379"))
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	if _, err := io.WriteString(conn, "PING\r\n"); err != nil {
		return err
	}
	answer, err := bufio.NewReader(conn).ReadString('\n')
	if err == nil && answer != "+PONG\r\n" {
		err = fmt.Errorf("it has answered %q", answer)
	}
	return err
}
