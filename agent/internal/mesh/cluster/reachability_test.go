package cluster

import (
	"context"
	"errors"
	"fmt"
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
	suspect        string
	probes         map[string]int
}

func (f *fakeProber) paths() (paths []Path) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, node := range f.alive {
		paths = append(paths, Path{Node: node, Needed: node == "server", Suspect: node == f.suspect})
	}
	return paths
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
		r := new(Reachability)
		go r.Run(t.Context(), f, f.paths, nil)
		rounds := func(n time.Duration, change func()) {
			f.mu.Lock()
			change()
			f.mu.Unlock()
			<-time.After(n * probeTick)
			synctest.Wait()
		}
		rounds(0, func() {})
		require.Empty(t, r.Problem("a"), "one failure is not reported")

		rounds(9, func() {})
		require.Equal(t, "no answer", r.Problem("a"))
		require.Empty(t, r.Problem("fine"))
		require.Equal(t, 1, f.probes["fine"], "failing nodes don't take its turn, and it is not probed all the time")

		r.Check("a")
		rounds(1, func() { f.blocked, f.alive = f.blocked[1:], []string{"a", "b", "d"} })
		require.Empty(t, r.Problem("a"), "it answers again")
		require.Empty(t, r.Problem("c"), "gossip reports it dead")
		require.NotEmpty(t, r.Problem("d"))
	})
}

func TestIdleProbesKeepToTheBudget(t *testing.T) {
	for _, size := range []int{5, 50} {
		synctest.Test(t, func(t *testing.T) {
			f, r, changed := &fakeProber{alive: []string{"server"}, probes: map[string]int{}}, new(Reachability), make(chan struct{}, 1)
			for i := range size {
				f.alive = append(f.alive, fmt.Sprint("n", i))
			}
			go r.Run(t.Context(), f, f.paths, changed)
			pass := func(d time.Duration) { <-time.After(d); synctest.Wait() }
			const day = 24 * time.Hour
			pass(day)
			total := 0
			for _, n := range f.probes {
				total += n
			}
			require.LessOrEqual(t, total, firstProbes+int(day/idleProbe))
			require.Len(t, f.probes, size+1, "every path has its turn")
			require.Greater(t, f.probes["server"], total/4)

			f.mu.Lock()
			f.blocked, f.suspect = []string{"n1", "n2"}, "n1"
			f.mu.Unlock()
			changed <- struct{}{}
			r.Check("n2")
			pass(2 * freshFor)
			require.NotEmpty(t, r.Problem("n1"), "it has reported trouble")
			require.NotEmpty(t, r.Problem("n2"), "a dial has failed")
		})
	}
}
