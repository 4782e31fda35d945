package migrate

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/migrate/converge"
)

// steady is a source whose pod writes at a fraction of the link's rate, and whose CRIU is slow to start.
type steady struct {
	source
	share float64
	after float64 // the fraction after CRIU has started

	scanned time.Time
	ready   bool
	trail   int           // rounds since then
	left    time.Duration // transfer time of the rest, at the freeze
}

type steadyMemory struct {
	Memory
	of *steady
}

func (s *steady) Memory(ctx context.Context, p Plan, pages io.Writer) (Memory, error) {
	m, err := s.source.Memory(ctx, p, pages)
	return steadyMemory{m, s}, err
}

func (s *steady) Dump(ctx context.Context, p Plan) (Dump, error) {
	time.Sleep(time.Second) // virtual
	s.ready, s.share = true, s.after
	return s.source.Dump(ctx, p)
}

func (s *steady) unsent() time.Duration {
	return time.Duration(s.share * float64(time.Since(s.scanned)))
}

func (m steadyMemory) Round(ctx context.Context) (converge.Round, error) {
	const rate = 100 << 20
	r := converge.Round{Took: 900 * time.Millisecond, Rate: rate, Present: 1 << 20}
	if !m.of.scanned.IsZero() {
		r.Since, r.Took = time.Since(m.of.scanned), m.of.unsent()
	}
	r.Bytes = int64(r.Took.Seconds() * rate)
	r.Sent = int(r.Bytes >> 12)
	if m.of.scanned = time.Now(); m.of.ready {
		m.of.trail++
	}
	time.Sleep(r.Took) // virtual
	_, err := m.Memory.Round(ctx)
	return r, err
}

func (m steadyMemory) Final(ctx context.Context, looked func()) (Sum, error) {
	m.of.left = m.of.unsent()
	return m.Memory.Final(ctx, looked)
}

func TestRoundsTrailThePodUpToItsFreeze(t *testing.T) {
	for name, c := range map[string]struct {
		share, after float64
		rounds       int
		left         time.Duration // at most
	}{
		"it writes next to nothing":          {0.001, 0.001, 1, negligible},
		"its last round has caught it idle":  {0, 0.3, 3, 3 * negligible},
		"it writes a third of what can go":   {0.3, 0.3, 3, negligible},
		"it writes most of what can go":      {0.3, 0.8, 1, time.Second},
		"it has just got faster than a link": {0.3, 3, 1, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				a := w.start("ams")
				w.start("fra")
				defer w.drain()
				from := &steady{source: source{a}, share: c.share, after: c.after}
				_, err := NewDeparture(a.config(), w.plan(), from, peer{a, w.hosts["fra"]}, func(Progress) {}).Run(a.lifetime, t.Context())
				require.NoError(t, err)
				require.Equal(t, c.rounds, from.trail)
				require.LessOrEqual(t, from.left, c.left)
			})
		})
	}
}

func TestAGenerationWaitsForThoseBeforeIt(t *testing.T) {
	for _, cut := range []error{nil, errFault} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			fra := w.start("fra")
			w.start("ams")
			defer w.drain()
			p := w.reserve(t)
			require.NoError(t, fra.arrivals.Prepare(t.Context(), "ams", p))
			early, applied := strings.NewReader("second"), make(chan error, 2)
			go func() { applied <- fra.arrivals.Upper(t.Context(), "ams", p.ID, 1, io.NopCloser(early)) }()
			r, first := io.Pipe()
			go func() { applied <- fra.arrivals.Upper(t.Context(), "ams", p.ID, 0, r) }()
			synctest.Wait()
			require.Equal(t, len("second"), early.Len(), "not read yet")

			first.CloseWithError(cut)
			require.ErrorIs(t, <-applied, cut)
			require.ErrorIs(t, <-applied, cut)
			require.Equal(t, cut == nil, early.Len() == 0, "read")
		})
	}
}
