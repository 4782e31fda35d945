package migrate

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// lagging is a target whose pages arrive a minute after they were written.
type lagging struct {
	peer
	lossy   bool
	failure error // of the flush
	calls   []string
}

func (l *lagging) Lossy() bool                 { return l.lossy }
func (*lagging) Measure(context.Context) error { return nil }
func (*lagging) Expedite()                     {}

func (l *lagging) Hurry(ctx context.Context) error {
	l.calls = append(l.calls, "hurry")
	return l.peer.Hurry(ctx)
}

func (l *lagging) SendPages(ctx context.Context, p Plan) (io.WriteCloser, error) {
	w, err := l.peer.SendPages(ctx, p)
	return laggingPages{w, l}, err
}

type laggingPages struct {
	io.WriteCloser
	to *lagging
}

func (p laggingPages) Flush(context.Context, time.Duration) error {
	time.Sleep(time.Minute) // virtual
	p.to.calls = append(p.to.calls, "flush")
	return p.to.failure
}

// The flush comes before Hurry, after which a move no longer survives an outage.
func TestFreezeWaitsForTheRoundsOnALossyLink(t *testing.T) {
	for _, c := range []struct {
		target lagging
		want   []string
	}{
		{lagging{}, []string{"hurry"}},
		{lagging{lossy: true}, []string{"flush", "hurry"}},
		{lagging{lossy: true, failure: errFault}, []string{"flush"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			a := w.start("ams")
			w.start("fra")
			defer w.drain()
			c.target.peer = peer{a, w.hosts["fra"]}
			report, err := NewDeparture(a.config(), w.plan(), source{a}, &c.target, func(Progress) {}).Run(a.lifetime, t.Context())
			require.ErrorIs(t, err, c.target.failure)
			require.Equal(t, c.want, c.target.calls)
			require.Less(t, report.Downtime, time.Second)
		})
	}
}

func TestThePodRunsWhileARoundLeaves(t *testing.T) {
	for name, c := range map[string]struct {
		lossy bool
		share float64
		bytes int64
		want  time.Duration
	}{
		"a clean link":           {false, 0.1, 100_000, 10 * time.Millisecond},
		"a lossy link":           {true, 0.1, 100_000, 30 * time.Millisecond},
		"a large round":          {true, 0.1, 10_000_000, maxTrail},
		"a pod that writes fast": {true, 0.5, 100_000, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			d := &Departure{target: &lagging{lossy: c.lossy}, unsentMemory: unsent{since: begun, share: c.share, rate: 10_000_000}}
			require.NoError(t, d.awaitLink(t.Context(), c.bytes))
			require.Equal(t, c.want, time.Since(begun), name)
		})
	}
}
