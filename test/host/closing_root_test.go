//go:build root

package host

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// slowRequest sends a request from a site, over a connection with a small window.
func (m *mesh) slowRequest(site, address, request string) (conn net.Conn, err error) {
	dialer := net.Dialer{Timeout: patience, Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 8192) })
	}}
	if err := m.InNetwork(site, func() (err error) { conn, err = dialer.Dial("tcp", address); return err }); err != nil {
		return nil, err
	}
	if err := conn.SetDeadline(time.Now().Add(3 * patience)); err != nil {
		return nil, err
	}
	_, err = io.WriteString(conn, request)
	return conn, err
}

// closedReply asks a Redis for a large reply and to close the connection. The returned function reads that reply.
func (m *mesh) closedReply(t *testing.T, pod api.Pod) (read func()) {
	t.Helper()
	const size = 40_000
	conn, err := m.slowRequest(lab.ClientSite, net.JoinHostPort(pod.Address, "6379"), fmt.Sprintf("SETRANGE large %d x\r\nGET large\r\nQUIT\r\n", size-1))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return func() {
		t.Helper()
		got, err := io.ReadAll(conn)
		require.NoError(t, err)
		require.True(t, string(got) == fmt.Sprintf(":%d\r\n$%[1]d\r\n%sx\r\n+OK\r\n", size, make([]byte, size-1)), "got %d bytes", len(got))
	}
}

// download is a response of nginx whose header has arrived.
type download struct {
	conn net.Conn
	body io.Reader
}

func (m *mesh) startDownload(site, address string) (download, error) {
	conn, err := m.slowRequest(site, net.JoinHostPort(address, "80"), "GET /file HTTP/1.0\r\n\r\n")
	if err != nil {
		return download{}, err
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		_ = conn.Close()
		return download{}, err
	}
	return download{conn, response.Body}, nil
}

func (d download) finish(sum string) error {
	defer d.conn.Close()
	hash := sha256.New()
	if n, err := io.Copy(hash, d.body); err != nil || hex.EncodeToString(hash.Sum(nil)) != sum {
		return fmt.Errorf("%v got %d bytes that are not the file: %w", d.conn.LocalAddr(), n, err)
	}
	return nil
}

// The file fits into a send buffer, so nginx closes each connection long before its client has the file. Some clients download all
// the time, and others read nothing until the end.
func TestABusyFileServerResetsNoDownload(t *testing.T) {
	m := begin(t)
	require.NoError(t, m.load(t.Context(), "ams", "nginx", images["nginx"]))
	manifest := strings.NewReplacer("33554432", "100000", "listen 80;", "listen 80 sndbuf=200k; listen [::]:80 sndbuf=200k;").Replace(string(workload.Nginx))
	pod := m.run(t, "ams", []byte(manifest))
	eventually(t, "nginx answers", func() error {
		d, err := m.startDownload(lab.ClientSite, pod.Address)
		if err == nil {
			err = d.conn.Close()
		}
		return err
	})
	sum := strings.Fields(m.do(t, "ams", "pod", "logs", "nginx"))[0]
	stall := func() (all []download) {
		for _, site := range []string{lab.ClientSite, "ams", "fra"} {
			for _, address := range pod.Addresses {
				d, err := m.startDownload(site, address)
				require.NoError(t, err)
				t.Cleanup(func() { _ = d.conn.Close() })
				all = append(all, d)
			}
		}
		return all
	}
	finish := func(all []download) {
		var reading errgroup.Group
		for _, d := range all {
			reading.Go(func() error { return d.finish(sum) })
		}
		require.NoError(t, reading.Wait())
	}
	var finished atomic.Int64
	over, end := context.WithCancel(t.Context())
	defer end()
	busy, downloading := errgroup.WithContext(over)
	for i := range 16 {
		busy.Go(func() error {
			for ; downloading.Err() == nil; finished.Add(1) {
				d, err := m.startDownload(lab.ClientSite, pod.Addresses[i%2])
				if err == nil {
					err = d.finish(sum)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}

	atAms := stall()
	cancelled, cancel := context.WithCancel(t.Context())
	met := m.meet(t, "ams", "source.dumped", func() { cancel(); m.awaitNoMove(t) })
	_, err := m.migrate(cancelled, t, "ams", pod.Name, "fra")
	require.True(t, met(), err)
	require.Equal(t, "ams", m.awaitSettled(t, pod.Name).Node)

	report, err := m.migrate(t.Context(), t, "ams", pod.Name, "fra")
	require.NoError(t, err)
	require.GreaterOrEqual(t, report.ClosingConnections, len(atAms))
	require.NotContains(t, string(report.Warnings), "closed")
	atFra := stall()
	m.kill(t, "ams", "fra")
	m.awaitWhole(t)
	m.awaitSettled(t, pod.Name)
	_, err = m.migrate(t.Context(), t, "ams", pod.Name, "ams")
	require.NoError(t, err)
	finish(atAms)
	end()
	require.NoError(t, busy.Wait())
	require.Positive(t, finished.Load())

	defer m.do(t, "ams", "node", "undrain", "fra")
	stdout, stderr, exit := m.drover(t, "ams", "node", "drain", "fra", "--timeout", "1s")
	require.Equal(t, 5, exit, stderr)
	require.Contains(t, stdout, "nginx: fra is still sending")
	require.Contains(t, stdout, atFra[0].conn.LocalAddr().String())
	require.NotContains(t, stdout, "is drained")
	drained, err := m.clients["ams"].DrainNode(t.Context(), "fra", api.DrainOptions{}, closingWatcher{func() { finish(atFra) }})
	require.NoError(t, err)
	require.Len(t, drained.Closing, 1)
	require.True(t, drained.Closing[0].Finished)

	stall()
	_, err = m.migrate(t.Context(), t, "ams", pod.Name, "nyc") // the pod is removed with these unfinished, and must leave nothing behind
	require.NoError(t, err)
}

// closingWatcher is a DrainProgress that calls a function when a drain starts to wait for closed connections.
type closingWatcher struct{ waits func() }

func (closingWatcher) Planned([]string)     {}
func (closingWatcher) Started(api.Move)     {}
func (closingWatcher) Ended(api.DrainedPod) {}

func (w closingWatcher) Event(_ string, e api.Event) {
	if e.Step == api.StepClosing && e.State == api.StepStarted {
		w.waits()
	}
}
