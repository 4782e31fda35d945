package programs

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
)

// Mesh is what a trial needs from a lab, or from real hosts.
type Mesh struct {
	Dial       Dialer
	Drover     func(args ...string) (stdout string, err error)
	Eventually func(t *testing.T, what string, check func() error)
	Timeout    time.Duration // for one answer
}

// Trial uses a [Stock] program as its clients and its administrator do. The test moves the pod in between.
type Trial struct {
	t       *testing.T
	stock   Stock
	mesh    Mesh
	address string
	clients []Client
	beats   int // that the server has acknowledged
}

// Begin waits until the program's pod serves, and uses it once.
func (s Stock) Begin(t *testing.T, m Mesh) *Trial {
	tr := &Trial{t: t, stock: s, mesh: m}
	t.Cleanup(tr.Disconnect)
	tr.address = net.JoinHostPort(tr.pod().Address, s.Port)
	tr.Use()
	return tr
}

// Use connects more clients, lets them work together with the earlier ones, and runs the admin tool.
func (tr *Trial) Use() {
	defer tr.logFailure()
	for range tr.stock.clients {
		tr.connect()
	}
	for range 10 {
		require.NoError(tr.t, tr.beat(), "old and new clients together")
	}
	require.NoError(tr.t, tr.exec(tr.stock.admin), "the admin tool")
}

// During lets the clients beat at an interval while move runs. It returns their longest wait.
func (tr *Trial) During(interval time.Duration, move func()) (longest time.Duration) {
	defer tr.logFailure()
	moving, moved := context.WithCancel(tr.t.Context())
	var clients errgroup.Group
	clients.Go(func() (err error) {
		for tick := time.Tick(interval); err == nil && moving.Err() == nil; <-tick {
			began := time.Now()
			err = tr.beat()
			longest = max(longest, time.Since(began))
		}
		return err
	})
	defer func() { // also if move ends the test
		moved()
		require.NoError(tr.t, clients.Wait(), "the clients during the move")
	}()
	move()
	return
}

// Disconnect closes all clients.
func (tr *Trial) Disconnect() {
	for _, c := range tr.clients {
		_ = c.Close() // the server may have gone first
	}
	tr.clients = nil
}

// Finish reloads the program, uses it again, shuts it down, and checks its files once its container has restarted.
func (tr *Trial) Finish() {
	defer tr.logFailure()
	tr.Disconnect()
	require.NoError(tr.t, tr.exec(tr.stock.reload), "the reload")
	tr.mesh.Eventually(tr.t, "the reload takes effect", func() error { return tr.exec(tr.stock.reloaded) })
	tr.Use()
	tr.Disconnect()

	c := tr.pod().Containers[0]
	require.Zero(tr.t, c.Restarts, "it has exited by itself: %+v", c.LastExit)
	stopped := tr.exec(tr.stock.stop) // the container's exit can kill the script
	tr.mesh.Eventually(tr.t, fmt.Sprintf("it shuts down (the script's error: %v)", stopped), func() error {
		if c = tr.pod().Containers[0]; c.Restarts == 0 || c.PID == 0 {
			return fmt.Errorf("its container is %+v", c)
		}
		return nil
	})
	require.NotZero(tr.t, c.LastExit)
	require.Zero(tr.t, c.LastExit.Code, "the exit code of its shutdown")
	tr.connect()
	require.NoError(tr.t, tr.exec(tr.stock.verify), "the check of its files")
	tr.Disconnect()
}

// connect adds a client. Only the first may have to wait for the server to start.
func (tr *Trial) connect() {
	dial := func() error {
		ctx, cancel := context.WithTimeout(tr.t.Context(), tr.mesh.Timeout)
		defer cancel()
		c, err := tr.stock.Dial(ctx, tr.mesh.Dial, tr.address)
		if err == nil {
			tr.clients = append(tr.clients, c)
		}
		return err
	}
	if len(tr.clients) == 0 {
		tr.mesh.Eventually(tr.t, tr.stock.Name+" serves", dial)
	} else {
		require.NoError(tr.t, dial(), "a new connection")
	}
}

// beat lets all clients beat at once.
func (tr *Trial) beat() error {
	ctx, cancel := context.WithTimeout(tr.t.Context(), tr.mesh.Timeout)
	defer cancel()
	var all errgroup.Group
	for _, c := range tr.clients {
		all.Go(func() error {
			defer context.AfterFunc(ctx, func() { _ = c.Close() })() // a connection through SSH has no deadlines
			return c.Beat(ctx)
		})
	}
	tr.beats += len(tr.clients)
	return all.Wait()
}

func (tr *Trial) exec(script string) error {
	_, err := tr.mesh.Drover("pod", "exec", tr.stock.Name, "--", "dash", "-euxc", fmt.Sprintf("beats=%d; %s", tr.beats, script))
	return err
}

func (tr *Trial) pod() (p api.Pod) {
	out, err := tr.mesh.Drover("pod", "get", tr.stock.Name, "--output", "json")
	require.NoError(tr.t, err)
	require.NoError(tr.t, json.Unmarshal([]byte(out), &p))
	return p
}

// logFailure shows the program's own account of a failure.
func (tr *Trial) logFailure() {
	if tr.t.Failed() {
		tr.t.Log(tr.mesh.Drover("pod", "logs", tr.stock.Name))
		tr.t.Log(tr.mesh.Drover("pod", "exec", tr.stock.Name, "--", "dash", "-c", "tail -n 20 /data/*.log || true"))
	}
}
