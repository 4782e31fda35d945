package migrate

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A move that hangs at any step ends promptly at its timeout, and leaves nothing behind.
func TestTimeLimitHoldsAtEachStep(t *testing.T) {
	for _, point := range []string{"preflight", "reserve", "presync", "precopy", "freeze", "final", seized, dumped} {
		t.Run(strings.ReplaceAll(point, " ", "-"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				a := w.start("ams")
				w.start("fra")
				defer w.drain()
				c := a.config()
				c.Reach = func(ctx context.Context, at string) {
					if at == string(AsSource)+"."+point {
						<-ctx.Done()
					}
				}
				p := w.plan()
				p.Terms.Timeout = 10 * time.Second
				begun := time.Now()
				_, err := NewDeparture(c, p, source{a}, peer{a, w.hosts["fra"]}, func(Progress) {}).Run(a.lifetime, context.Background())
				require.ErrorIs(t, err, ErrTimeout)
				require.InDelta(t, 10.5, time.Since(begun).Seconds(), 0.5)
				time.Sleep(time.Minute) // virtual
				w.settled(t, point)
			})
		})
	}
}

// clogged is a target that receives no memory.
type clogged struct{ peer }

func (c clogged) SendPages(ctx context.Context, p Plan) (io.WriteCloser, error) {
	w, err := c.peer.SendPages(ctx, p)
	return cloggedPages{w, ctx}, err
}

type cloggedPages struct {
	io.WriteCloser
	ctx context.Context
}

func (p cloggedPages) Write([]byte) (int, error) {
	<-p.ctx.Done()
	return 0, errors.Join(errFault, p.ctx.Err())
}

// Away implements [Target]: it has been unreachable for a while.
func (clogged) Away() time.Duration { return 12 * time.Second }

func TestStallEndsAMoveInMidRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start("ams")
		w.start("fra")
		defer w.drain()
		p := w.plan()
		p.Terms.Stall = 10 * time.Second
		begun := time.Now()
		told := map[string]bool{}
		watch := func(p Progress) { told[p.Step+": "+p.Note] = true }
		_, err := NewDeparture(a.config(), p, source{a}, clogged{peer{a, w.hosts["fra"]}}, watch).Run(a.lifetime, context.Background())
		require.ErrorIs(t, err, ErrStalled)
		require.Contains(t, told, "precopy: waiting for the link to fra, 12 s")
		require.InDelta(t, 11.5, time.Since(begun).Seconds(), 1.5)
		time.Sleep(time.Minute) // virtual
		w.settled(t, "a stall")
	})
}
