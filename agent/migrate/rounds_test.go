package migrate

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

// slow is a source whose memory takes time to send.
type slow struct {
	source
	rounds *int // counts the rounds; may be nil
}

func (s slow) Memory(ctx context.Context, p Plan, pages io.Writer) (Memory, error) {
	m, err := s.source.Memory(ctx, p, pages)
	return slowMemory{m, s.rounds}, err
}

type slowMemory struct {
	Memory
	rounds *int
}

func (m slowMemory) Round(ctx context.Context) (converge.Round, error) {
	if m.rounds != nil {
		*m.rounds++
	}
	time.Sleep(time.Second) // virtual
	return m.Memory.Round(ctx)
}

// counting is a target that counts the generations of files that it receives.
type counting struct {
	peer
	uppers *int
}

func (c counting) SendUpper(ctx context.Context, p Plan, after int, write func(io.Writer) error) (func() error, error) {
	*c.uppers++
	return c.peer.SendUpper(ctx, p, after, write)
}

// Files that changed while memory was being sent are sent before the freeze.
func TestFilesCatchUpBeforeTheFreeze(t *testing.T) {
	for _, c := range []struct {
		slow bool
		want int
	}{{false, 2}, {true, 4}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			a := w.start("ams")
			w.start("fra")
			defer w.drain()
			var from Source = source{a}
			if c.slow {
				from = slow{source: source{a}}
			}
			var uppers int
			_, err := NewDeparture(a.config(), w.plan(), from, counting{peer{a, w.hosts["fra"]}, &uppers}, func(Progress) {}).Run(a.lifetime, context.Background())
			require.NoError(t, err)
			require.Equal(t, c.want, uppers)
		})
	}
}

// A diverging pod dirties as much as a round sends, so no round follows the decision to freeze it.
func TestNoRoundIsSentInVain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start("ams")
		w.start("fra")
		defer w.drain()
		w.hosts["ams"].dirty = 100 // all of its pages
		p := w.plan()
		p.Mode = Hybrid
		sent, told := 0, 0
		_, err := NewDeparture(a.config(), p, slow{source{a}, &sent}, peer{a, w.hosts["fra"]}, func(p Progress) {
			if p.Round != nil {
				told++
			}
		}).Run(a.lifetime, t.Context())
		require.NoError(t, err)
		require.Greater(t, told, 1)
		require.Equal(t, told, sent, "rounds after the last decision")
	})
}

// flaky is a target whose link goes down intermittently.
type flaky struct {
	peer
	away *atomic.Int64
}

func (f flaky) Away() time.Duration { return time.Duration(f.away.Load()) }

// cutOnce is a source whose pod is throttled when the link is cut for a minute.
type cutOnce struct {
	source
	away  *atomic.Int64
	slows *[]bool // whether the pod was throttled during the cut, and after it
}

func (s cutOnce) Memory(ctx context.Context, p Plan, pages io.Writer) (Memory, error) {
	m, err := s.source.Memory(ctx, p, pages)
	return cutOnceMemory{m, s}, err
}

type cutOnceMemory struct {
	Memory
	cutOnce
}

func (m cutOnceMemory) Round(ctx context.Context) (converge.Round, error) {
	if m.throttled() && len(*m.slows) == 0 {
		for _, away := range []time.Duration{time.Minute, 0} {
			m.away.Store(int64(away))
			time.Sleep(time.Minute) // virtual
			*m.slows = append(*m.slows, m.throttled())
		}
	}
	r, err := m.Memory.Round(ctx)
	r.Cores = 1
	return r, err
}

func (m cutOnceMemory) throttled() bool {
	m.world.mu.Lock()
	defer m.world.mu.Unlock()
	return m.host.throttled
}

// The pod isn't throttled while its move waits for the link.
func TestThrottleIsLiftedWhileTheLinkIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start("ams")
		w.start("fra")
		defer w.drain()
		w.hosts["ams"].dirty = 100 // all of its pages
		var away atomic.Int64
		var slows []bool
		cuts := 0
		watch := func(p Progress) {
			if p.Round != nil && p.Round.Went.Cut {
				cuts++
			}
		}
		_, err := NewDeparture(a.config(), w.plan(), cutOnce{source{a}, &away, &slows}, flaky{peer{a, w.hosts["fra"]}, &away}, watch).Run(a.lifetime, t.Context())
		require.NoError(t, err)
		require.Equal(t, []bool{false, true}, slows)
		require.Equal(t, 1, cuts, "rounds that aren't held against the pod")
		require.False(t, w.hosts["fra"].throttled)
	})
}

// cutLate is a target whose link is down for a minute when the rounds are over.
type cutLate struct {
	flaky
	meanwhile func()
}

func (c cutLate) Hurry(ctx context.Context) error {
	c.away.Store(int64(time.Minute))
	time.Sleep(time.Minute) // virtual
	c.meanwhile()
	c.away.Store(0)
	return c.flaky.Hurry(ctx)
}

func TestThrottleIsLiftedWhileTheFreezeWaitsForTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start("ams")
		w.start("fra")
		defer w.drain()
		w.hosts["ams"].dirty = 100
		var away atomic.Int64
		slows := []bool{true} // so that no round is cut
		s := cutOnce{source{a}, &away, &slows}
		target := cutLate{flaky{peer{a, w.hosts["fra"]}, &away}, func() { slows = append(slows, cutOnceMemory{cutOnce: s}.throttled()) }}
		report, err := NewDeparture(a.config(), w.plan(), s, target, func(Progress) {}).Run(a.lifetime, t.Context())
		require.NoError(t, err)
		require.Positive(t, report.Throttled)
		require.Equal(t, []bool{true, false}, slows)
	})
}
