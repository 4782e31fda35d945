//go:build root

package host

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// A user on a host that is no node reaches pods that a policy closes to everyone.
func TestForwardedConnectionsSurviveMoves(t *testing.T) {
	o := newOperator(t, portsName)
	o.write("closed.yaml", "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: closed}, spec: {podSelector: {}}}")
	o.does("apply -f closed.yaml")
	o.does("user create otto --role operator -f otto")
	o.does("user create vera --role viewer -f vera")
	forward := func(args string) (address string, await func(string) string) {
		await = o.start(lab.ClientSite, "--context "+filepath.Join(o.dir, "otto")+" port-forward "+args)
		return regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(await(" -> ")), await
	}
	dial := func(address string) *net.TCPConn {
		conn, err := o.Dialer(lab.ClientSite)(t.Context(), "tcp", address)
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		require.NoError(t, conn.SetDeadline(time.Now().Add(patience)))
		return conn.(*net.TCPConn)
	}
	ask := func(address, request string) (string, error) {
		conn := dial(address)
		_, _ = io.WriteString(conn, request+"QUIT\r\n") // the read fails too
		reply, err := io.ReadAll(conn)
		return string(reply), err
	}

	assert.Contains(t, o.inSite(t, lab.ClientSite, "! "+executable+" --context "+filepath.Join(o.dir, "vera")+" port-forward solo :6379 2>&1"), "needs the role operator")
	address, _ := forward("solo :6379")
	counter, err := workload.NewCounter(t.Context(), o.Dialer(lab.ClientSite), address)
	require.NoError(t, err)
	counter.Start()
	for _, to := range []string{"fra", "nyc", "ams"} {
		o.requireCounting(t, counter)
		o.does("migrate solo --to " + to)
		reply, err := ask(address, "PING\r\n")
		require.NoError(t, err)
		assert.Equal(t, "+PONG\r\n+OK\r\n", reply)
	}

	t.Log("a connection that nobody reads holds up no other")
	value := string(bytes.Repeat([]byte("0123456789abcdef"), 1<<18))
	stalled := dial(address)
	_, err = fmt.Fprintf(stalled, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\nGET k\r\nGET k\r\nGET k\r\nQUIT\r\n", len(value), value)
	require.NoError(t, err)
	o.requireCounting(t, counter)
	o.requireUnharmed(t, counter)
	reply, err := io.ReadAll(stalled)
	require.NoError(t, err)
	assert.Equal(t, 3, strings.Count(string(reply), value))

	t.Log("the end of one direction arrives, and so does a refusal")
	half := dial(address)
	require.NoError(t, half.CloseWrite())
	_, err = half.Read(make([]byte, 1))
	assert.ErrorIs(t, err, io.EOF)
	closed, await := forward("solo :1")
	_, err = ask(closed, "")
	require.Error(t, err)
	await("nothing listens on port 1")

	t.Log("a Service's port outlasts its pods")
	address, _ = forward("svc/web :hello")
	o.does("rollout restart deploy/web --wait")
	reply, err = io.ReadAll(dial(address))
	require.NoError(t, err)
	assert.Equal(t, "hello", string(reply))

	var log string
	for _, site := range o.Sites() {
		log += o.inSite(t, site.Name, "cat /var/lib/drover/audit/*.jsonl")
	}
	assert.Regexp(t, `"who":"user:otto".*"action":"Ports/Forward","object":"pod solo, port 6379"`, log)
	assert.Regexp(t, `"who":"user:vera".*"action":"Ports/Forward".*"denied"`, log)
}
