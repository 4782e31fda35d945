package peer

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/transport"
)

// counted is what has come of a stream.
type counted struct {
	mu   sync.Mutex
	hash hash.Hash
	n    int64
	each func(n int64) // called for each piece
}

func (c *counted) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n += int64(len(b))
	c.each(c.n)
	return c.hash.Write(b)
}

func (c *counted) sum() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hash.Sum(nil)
}

// The link breaks in the middle of a pod's files, of its memory, of its standby. Each call goes on where it was: all arrives once, and what the
// target has isn't sent again.
func TestWhatBreaksWithTheLinkGoesOn(t *testing.T) {
	const size = 64 << 20
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	sum := sha256.Sum256(content)
	write := func(w io.Writer) error { _, err := w.Write(content); return err }
	for name, send := range map[string]func(p Client, plan migrate.Plan) error{
		"files": func(p Client, plan migrate.Plan) error {
			applied, err := p.SendUpper(t.Context(), plan, 0, write)
			if err != nil {
				return err
			}
			return applied()
		},
		"memory": func(p Client, plan migrate.Plan) error {
			w, err := p.SendPages(t.Context(), plan)
			if err != nil {
				return err
			}
			return errors.Join(write(w), w.Close(), w.(pagesWriter).answered())
		},
		"a standby": func(p Client, _ migrate.Plan) error { return p.Upload(t.Context(), frame.Standby, Request{}, write) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			p := s.peer("ams")
			p.Link = NewLink("fra", time.Minute, slog.New(slog.DiscardHandler))
			broken, waited := false, make(chan time.Duration, 1)
			got := &counted{hash: sha256.New(), each: func(n int64) {
				if n > size/4*3 && !broken {
					broken = true
					s.Break()
					waited <- p.awaitWaiting()
					s.Cut.Store(false)
				}
			}}
			s.takes = got
			require.NoError(t, p.Prepare(t.Context(), s.plan))
			before := p.Sent()
			require.NoError(t, send(p, s.plan))
			require.Equal(t, sum[:], got.sum())
			require.Positive(t, <-waited)
			require.Zero(t, p.Away())
			require.Less(t, p.Sent()-before, int64(size/2*3), "three quarters had arrived, and were sent again")

			require.NoError(t, p.Hurry(t.Context()))
			s.Break()
			begun := time.Now()
			require.Error(t, send(p, s.plan), "the pod stands still")
			require.Less(t, time.Since(begun), 50*time.Second, "else it would wait for a minute")
		})
	}
}

// awaitWaiting returns for how long a call has been waiting for the link, as soon as one does; 0 if none ever does.
func (p Client) awaitWaiting() time.Duration {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for range 60_000 {
		if away := p.Away(); away > 0 {
			return away
		}
		<-tick.C
	}
	return 0
}

func TestPatienceWithALinkEnds(t *testing.T) {
	l := NewLink("fra", 10*time.Millisecond, slog.New(slog.DiscardHandler))
	down := fmt.Errorf("dialling: %w", transport.ErrUnreachable)
	err := l.retry(t.Context(), down, func() error { return down })
	require.ErrorIs(t, err, transport.ErrUnreachable)
	require.ErrorContains(t, err, "fra was out of reach for 10ms")

	refused := errors.New("refused")
	require.Equal(t, refused, l.retry(t.Context(), down, func() error { return refused }), "no link's fault")
	never := func() error { t.Error("it is tried again"); return nil }
	require.Equal(t, refused, l.retry(t.Context(), refused, never))

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, l.retry(ctx, down, never), context.Canceled)
	l.stopRetrying()
	require.Equal(t, down, l.retry(t.Context(), down, never), "the pod stands still")
}
