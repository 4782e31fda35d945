package migrate

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/migrate/decide"
)

// whileThePodRuns lists the calls of a move from its reservation until just before the freeze.
func whileThePodRuns(t *testing.T) []string {
	calls := callsOfAMove(t)
	from, to := slices.Index(calls, "ams call prepare"), slices.Index(calls, "ams hurry")
	require.Greater(t, to, from+10)
	return calls[from:to]
}

// outlast waits for the peer's next agent, as a real link does.
func (p peer) outlast(to *agent) error {
	for range 120 {
		time.Sleep(time.Second) // virtual
		p.world.mu.Lock()
		next := p.to.agent
		p.world.mu.Unlock()
		if next != to || p.lifetime.Err() != nil {
			return ErrStopped
		}
	}
	return errFault
}

// during runs happens in the middle of a call of a reserved move, which then takes long enough for everyone to notice.
func (w *world) during(point string, happens func()) {
	var once sync.Once
	var reserved atomic.Bool // preflight warms the link too, and a move that ends there is not retried
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fault = func(p string, when moment) error {
		if p == "ams call prepare" {
			reserved.Store(true)
		}
		if p == point && when == before && reserved.Load() {
			once.Do(func() {
				happens()
				time.Sleep(time.Second) // virtual
			})
		}
		return nil
	}
}

// TestMoveGoesOnWhenAnAgentStops stops an agent at each call before the freeze. When it is back, the move is retried.
func TestMoveGoesOnWhenAnAgentStops(t *testing.T) {
	ways := map[string]func(*agent){"killed": (*agent).kill, "stopped": func(a *agent) { a.stop() }}
	for _, point := range whileThePodRuns(t) {
		for how, end := range ways {
			for _, name := range []string{"ams", "fra"} {
				t.Run(strings.ReplaceAll(point, " ", "-")+"/"+name+" "+how, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						w := newWorld(t)
						w.start("ams")
						w.start("fra")
						defer w.drain()
						w.during(point, func() { end(w.hosts[name].agent) })
						go func() { _ = w.move(context.Background(), func(Progress) {}) }()
						time.Sleep(time.Minute) // virtual
						w.revive(t)
						time.Sleep(5 * time.Minute) // virtual
						w.settled(t, point)
						require.Equal(t, "fra", w.plan().Pod.Node)
					})
				})
			}
		}
	}
}

// TestMoveThatStopsAgentsEnds kills the source's agent whenever it packs files: the move itself may be the cause.
func TestMoveThatStopsAgentsEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start("ams")
		w.start("fra")
		defer w.drain()
		deaths := 0
		w.suffer(func(w *world, point string, when moment) error {
			if point != "ams pack" || when != before {
				return nil
			}
			deaths++
			w.hosts["ams"].agent.kill()
			return errFault
		})
		go func() { _ = w.move(context.Background(), func(Progress) {}) }()
		for range 2 * maxRetries {
			time.Sleep(time.Minute) // virtual
			w.revive(t)
		}
		time.Sleep(5 * time.Minute) // virtual
		w.settled(t, "a move that stops agents")
		require.Equal(t, "ams", w.plan().Pod.Node)
		require.Equal(t, 1+maxRetries, deaths)
	})
}

// TestNobodyExpectsAnOldMove starts an agent long after its predecessor stopped in the middle of a move.
func TestNobodyExpectsAnOldMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start("ams")
		w.start("fra")
		defer w.drain()
		w.during("ams pack", w.hosts["ams"].agent.stop)
		require.Error(t, w.move(context.Background(), func(Progress) {}))
		left, err := filepath.Glob(filepath.Join(a.host.dir, "*"+aside))
		require.NoError(t, err)
		require.Len(t, left, 1)
		long := time.Now().Add(-decide.Abandoned)
		require.NoError(t, os.Chtimes(left[0], long, long))
		w.revive(t)
		time.Sleep(time.Minute) // virtual
		w.settled(t, "an old move")
		require.Equal(t, "ams", w.plan().Pod.Node)
	})
}

// TestCancelledMoveIsNotBegunAgain cancels a move that waits for its target's agent.
func TestCancelledMoveIsNotBegunAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start("ams")
		w.start("fra")
		defer w.drain()
		w.during("fra apply upper", w.hosts["fra"].agent.kill)
		ctx, cancel := context.WithCancel(context.Background())
		moved := make(chan error, 1)
		go func() { moved <- w.move(ctx, func(Progress) {}) }()
		time.Sleep(10 * time.Second) // virtual
		cancel()
		time.Sleep(10 * time.Second) // virtual
		w.revive(t)
		require.ErrorIs(t, <-moved, ErrCancelled)
		time.Sleep(time.Minute) // virtual
		w.settled(t, "a cancelled move")
		require.Equal(t, "ams", w.plan().Pod.Node)
	})
}
