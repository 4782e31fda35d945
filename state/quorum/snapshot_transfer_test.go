package quorum

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// A narrow is a connection over a slow link, and counts what has come.
type narrow struct {
	net.Conn
	rate int // bytes a millisecond
	got  *atomic.Int64
}

func (n narrow) Read(b []byte) (int, error) {
	sleep(time.Millisecond)
	c, err := n.Conn.Read(b[:min(len(b), n.rate)])
	n.got.Add(int64(c))
	return c, err
}

// openNarrow opens a node that hears of the mesh over slow links, and returns what came over each.
func (m *mesh) openNarrow(node string, rate int) (got func() []int64) {
	cfg := m.config(node)
	dial, links := cfg.Dial, make(chan *atomic.Int64, 1000)
	cfg.Dial = func(ctx context.Context, to string, k Kind) (net.Conn, error) {
		c, err := dial(ctx, to, k)
		if err != nil {
			return nil, err
		}
		n := narrow{c, rate, &atomic.Int64{}}
		links <- n.got
		return n, nil
	}
	m.openAs(node, cfg)
	return func() (all []int64) {
		for len(links) > 0 {
			all = append(all, (<-links).Load())
		}
		return all
	}
}

// grow gives the mesh a state of a megabyte, and servers that have forgotten how it began.
func (m *mesh) grow(leader string) {
	m.t.Helper()
	for i := range 10 {
		noise := make([]byte, 50_000)
		_, _ = rand.Read(noise)
		c := create(fmt.Sprintf("pod-%d", i), fmt.Sprintf("u-pod-%d", i))
		var err error
		c.Manifest, err = json.Marshal(map[string]string{"noise": fmt.Sprintf("%x", noise)})
		require.NoError(m.t, err)
		r := m.propose(leader, c)
		require.True(m.t, r.OK, r.Reason)
	}
	m.fill(leader, 6, 900_000)
	m.agree(servers...)
}

func TestASnapshotThatArrivesIsNotBegunAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, time.Millisecond, quick(), servers...)
		leader := m.leader(servers...)
		m.bootstrap(leader)
		m.grow(leader)
		got := m.openNarrow(plain, 500)
		require.NoError(t, m.nodes[plain].Sync(m.ctx())) // which doubts the server long before the end
		m.follows(plain, leader)
		whole := 0
		for _, n := range got() {
			if n > 100_000 {
				whole++
			}
		}
		require.Equal(t, 1, whole, "one server has sent it")
	})
}

func TestARestartedNodeIsNotGivenUpWhileItHearsOfItsPods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, leader := leasedMesh(t)
		m.grow(leader)
		m.watch("u-pay")
		m.failOver()
		m.kill("syd")
		m.openNarrow("syd", 50)
		began := time.Now()
		_, err := m.nodes["syd"].Await(m.ctx(), func(v state.View) bool {
			require.True(t, v.Index() > 0 || m.nodes["syd"].Lease() == state.Lease{}, "it has no lease before it knows what for")
			return v.Index() > 0
		})
		require.NoError(t, err)
		require.Greater(t, time.Since(began), state.TakeOverAfter(lease), "else this test shows nothing")
		m.leased("syd", "u-pay")
		pod, _ := m.nodes["syd"].View().Pod("pay")
		require.EqualValues(t, 1, pod.Epoch, "nobody has begun it anew")
	})
}
