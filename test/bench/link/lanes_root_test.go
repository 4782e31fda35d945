//go:build root

package link

import (
	"context"
	"crypto/sha256"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/test/wan"
)

const (
	clean = "50mbit/10ms,queue=100000000" // the queue never overflows
	lossy = "50mbit/10ms,loss=1%"
	mib   = 1 << 20
)

// upload is a transfer of random data that goes on until the test calls finish.
type upload struct {
	*network
	t        *testing.T
	received counter
	finish   func() // ends the data, and checks that all of it has arrived unchanged
}

// until is a reader that ends when a channel is closed.
type until struct {
	end  <-chan struct{}
	data io.Reader
}

func (u until) Read(p []byte) (int, error) {
	select {
	case <-u.end:
		return 0, io.EOF
	default:
		return u.data.Read(p)
	}
}

func testOptions(t *testing.T, link string) Options {
	t.Helper()
	c, err := wan.ParseConditions(link)
	require.NoError(t, err)
	return Options{Conditions: c, Seed: 1, Duration: 2 * time.Second, Log: slog.New(slog.NewTextHandler(t.Output(), nil))}
}

func testNetwork(t *testing.T, link string) *network {
	t.Helper()
	o := testOptions(t, link)
	n, err := newNetwork(o.Conditions, o.Seed, o.Log)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return n
}

func startUpload(t *testing.T, n *network, bulkRate int64) *upload {
	t.Helper()
	p, err := startNodes(n, bulkRate, slog.New(slog.NewTextHandler(t.Output(), nil)))
	require.NoError(t, err)
	u, end := &upload{network: n, t: t}, make(chan struct{})
	sent, received := sha256.New(), sha256.New()
	var running sync.WaitGroup
	running.Go(func() {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		data := until{end, rand.NewChaCha8([32]byte{})}
		if err := p.transfer(ctx, io.MultiWriter(received, &u.received), io.TeeReader(data, sent)); err != nil {
			t.Errorf("the transfer failed after %d bytes: %v", u.received.Load(), err)
		}
	})
	t.Cleanup(func() {
		running.Wait()
		require.NoError(t, p.Close())
	})
	u.finish = func() {
		close(end)
		running.Wait()
		require.Equal(t, sent.Sum(nil), received.Sum(nil))
	}
	return u
}

func (u *upload) overTCP() int64 {
	bytes, err := u.tcpBytes()
	if err != nil {
		u.t.Error(err)
	}
	return bytes
}

// await waits until a count has grown by that many bytes.
func (u *upload) await(count func() int64, bytes int64) {
	u.t.Helper()
	want := count() + bytes
	require.Eventually(u.t, func() bool { return count() >= want }, 45*time.Second, 20*time.Millisecond)
}

// dropOut cuts both directions for 10 s, which no connection of the transport survives.
func (u *upload) dropOut() {
	cut := func(on bool) {
		require.NoError(u.t, u.router.Change(source, target, wan.Change{Cut: &on}))
		require.NoError(u.t, u.router.Change(target, source, wan.Change{Cut: &on}))
	}
	cut(true)
	<-time.After(10 * time.Second) // the length of the fault, not a wait for its effect
	cut(false)
	require.NotZero(u.t, u.counters().Cut.Packets)
}

func TestCleanPathStaysOnQUIC(t *testing.T) {
	t.Parallel()
	u := startUpload(t, testNetwork(t, clean), 0)
	u.await(u.received.Load, 4*mib)
	u.finish()
	require.Zero(t, u.overTCP())
}

func TestLossyPathMovesToTCP(t *testing.T) {
	t.Parallel()
	u := startUpload(t, testNetwork(t, lossy), 0)
	u.await(u.overTCP, mib)
	tcp, all := u.overTCP(), u.counters().Delivered.Bytes
	u.await(u.received.Load, 4*mib)
	u.finish()
	require.Greater(t, float64(u.overTCP()-tcp), 0.9*float64(u.counters().Delivered.Bytes-all))
}

func TestBulkRateHoldsOnTCP(t *testing.T) {
	t.Parallel()
	const rate = mib // a sixth of the link
	start := time.Now()
	u := startUpload(t, testNetwork(t, lossy), rate)
	u.await(u.overTCP, 2*mib)
	u.finish()
	require.Less(t, float64(u.received.Load()), 1.1*rate*time.Since(start).Seconds(), "a slow machine only raises this bound")
}

func TestTransferFallsBackWhenTCPIsBlockedMidway(t *testing.T) {
	t.Parallel()
	u := startUpload(t, testNetwork(t, lossy), 0)
	u.await(u.overTCP, mib)
	require.NoError(t, u.blockTCP())
	u.await(u.received.Load, 2*mib)
	u.finish()
}

func TestTransferReturnsToTCPAfterADropout(t *testing.T) {
	t.Parallel()
	u := startUpload(t, testNetwork(t, lossy), 0)
	u.await(u.overTCP, mib)
	u.dropOut()
	u.await(u.overTCP, 2*mib)
	u.finish()
}

func TestTransferWithoutTCPSurvivesADropout(t *testing.T) {
	t.Parallel()
	n := testNetwork(t, lossy)
	require.NoError(t, n.blockTCP())
	u := startUpload(t, n, 0)
	u.await(u.received.Load, mib)
	u.dropOut()
	u.await(u.received.Load, mib)
	u.finish()
	require.Zero(t, u.overTCP())
}
