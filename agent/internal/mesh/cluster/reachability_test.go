package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fakeProber is a mesh in which some nodes are alive, and some blocked.
type fakeProber struct {
	mu             sync.Mutex
	alive, blocked []string
	probes         map[string]int
}

func (f *fakeProber) Alive() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.alive)
}

func (f *fakeProber) Probe(_ context.Context, node string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.probes[node]++; slices.Contains(f.blocked, node) {
		return errors.New("no answer")
	}
	return nil
}

func TestReachability(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeProber{
			alive: []string{"a", "b", "c", "d", "fine"}, blocked: []string{"a", "b", "c", "d"},
			probes: map[string]int{},
		}
		r := NewReachability(f, f.Alive)
		go r.Run(t.Context())
		rounds := func(n time.Duration, change func()) {
			f.mu.Lock()
			change()
			f.mu.Unlock()
			<-time.After(n * probeTick)
			synctest.Wait()
		}
		rounds(1, func() {})
		require.Empty(t, r.Problem("a"), "one failure is not reported")

		rounds(9, func() {})
		require.Equal(t, "no answer", r.Problem("a"))
		require.Empty(t, r.Problem("fine"))
		require.Equal(t, 1, f.probes["fine"], "failing nodes don't take its turn, and it is not probed all the time")

		rounds(1, func() { f.blocked, f.alive = f.blocked[1:], []string{"a", "b", "d"} })
		require.Empty(t, r.Problem("a"), "it answers again")
		require.Empty(t, r.Problem("c"), "gossip reports it dead")
		require.NotEmpty(t, r.Problem("d"))
	})
}
