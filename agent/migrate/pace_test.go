package migrate

import (
	"bytes"
	"context"
	"io"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPaceIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent bytes.Buffer
		p := NewPace(1 << 20)
		w := p.Over(t.Context(), &sent)
		begun := time.Now()
		for range 4 {
			n, err := w.Write(make([]byte, 1<<20))
			require.NoError(t, err)
			require.Equal(t, 1<<20, n)
		}
		require.InDelta(t, 4*time.Second, time.Since(begun), float64(50*time.Millisecond))
		require.Equal(t, 4<<20, sent.Len())
	})
}

func TestPaceEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		var sent bytes.Buffer
		n, err := NewPace(1<<10).Over(ctx, &sent).Write(make([]byte, 1<<20))
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, sent.Len(), n)
		require.ErrorIs(t, NewPace(1).Over(ctx, &sent).(paced).SetWriteDeadline(time.Time{}), os.ErrNoDeadline)
	})
}

// underWay reports one byte in flight for each write.
type underWay struct{ writes int }

func (u *underWay) Write(b []byte) (int, error) { u.writes++; return len(b), nil }
func (u *underWay) Untaken() int                { return u.writes }

func TestPaceWritesInPiecesAndTellsWhatIsUnderWay(t *testing.T) {
	w := NewPace(0).Over(t.Context(), &underWay{})
	_, err := w.Write(make([]byte, 4*maxWrite))
	require.NoError(t, err)
	require.Equal(t, 4, w.(interface{ Untaken() int }).Untaken())
}

func TestNoPaceIsNoLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		n, err := NewPace(0).Over(t.Context(), io.Discard).Write(make([]byte, 1<<24))
		require.NoError(t, err)
		require.Equal(t, 1<<24, n)
		require.Zero(t, time.Since(begun))
	})
}

func TestStreamsShareAPaceFairly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		p := NewPace(1 << 20)
		var sent [4]bytes.Buffer
		var all sync.WaitGroup
		for i := range sent {
			all.Go(func() { _, _ = p.Over(ctx, &sent[i]).Write(make([]byte, 100<<20)) })
		}
		all.Wait()
		total := 0
		for i := range sent {
			require.InEpsilon(t, 10<<20/len(sent), sent[i].Len(), 0.05)
			total += sent[i].Len()
		}
		require.InEpsilon(t, 10<<20, total, 0.01)
	})
}

// stuck blocks writes until it is closed.
type stuck chan struct{}

func (s stuck) Write([]byte) (int, error) { <-s; return 0, io.ErrClosedPipe }

func TestStallIsSomethingToSendThatDoesNotGetThrough(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, link := NewPace(100), make(stuck)
		require.Zero(t, p.stalled())
		_, err := p.Over(t.Context(), io.Discard).Write(make([]byte, 8<<10)) // waits 40 s for the rate limit
		require.NoError(t, err)
		require.Zero(t, p.stalled(), "nothing is to be sent")
		go func() { _, _ = NewPace(0).Over(t.Context(), link).Write([]byte("x")) }()
		go func() { _, _ = p.Over(t.Context(), link).Write([]byte("x")) }()
		time.Sleep(5 * time.Minute) // virtual
		stalled := p.stalled()
		require.Greater(t, stalled, 3*time.Minute)
		require.LessOrEqual(t, stalled, 5*time.Minute)
		close(link)
		synctest.Wait()
		require.Zero(t, p.stalled())
	})
}
