package agent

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

// breakOff breaks all connections to the site, which takes none until cut is taken back.
func (s *site) breakOff() {
	s.cut.Store(true)
	s.to.CloseRevoked()
}

// The link breaks in the middle of a pod's files, of its memory, of its standby. Each call goes on where it was: all arrives once, and what the
// target has isn't sent again.
func TestWhatBreaksWithTheLinkGoesOn(t *testing.T) {
	const size = 64 << 20
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	sum := sha256.Sum256(content)
	write := func(w io.Writer) error { _, err := w.Write(content); return err }
	for name, send := range map[string]func(p peer, plan migrate.Plan) error{
		"files": func(p peer, plan migrate.Plan) error {
			applied, err := p.SendUpper(t.Context(), plan, 0, write)
			if err != nil {
				return err
			}
			return applied()
		},
		"memory": func(p peer, plan migrate.Plan) error {
			w, err := p.SendPages(t.Context(), plan)
			if err != nil {
				return err
			}
			return errors.Join(write(w), w.Close(), w.(pagesWriter).answered())
		},
		"a standby": func(p peer, _ migrate.Plan) error { return p.send(t.Context(), frameStandby, call{}, write) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			p := s.peer("ams")
			p.link = newLink("fra", time.Minute, slog.New(slog.DiscardHandler))
			broken, waited := false, make(chan time.Duration, 1)
			got := &counted{hash: sha256.New(), each: func(n int64) {
				if n > size/4*3 && !broken {
					broken = true
					s.breakOff()
					waited <- p.awaitWaiting()
					s.cut.Store(false)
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
			s.breakOff()
			begun := time.Now()
			require.Error(t, send(p, s.plan), "the pod stands still")
			require.Less(t, time.Since(begun), 50*time.Second, "else it would wait for a minute")
		})
	}
}

// awaitWaiting returns for how long a call has been waiting for the link, as soon as one does; 0 if none ever does.
func (p peer) awaitWaiting() time.Duration {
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
	l := newLink("fra", 10*time.Millisecond, slog.New(slog.DiscardHandler))
	down := fmt.Errorf("dialling: %w", transport.ErrUnreachable)
	err := l.again(t.Context(), down, func() error { return down })
	require.ErrorIs(t, err, transport.ErrUnreachable)
	require.ErrorContains(t, err, "fra was out of reach for 10ms")

	refused := errors.New("refused")
	require.Equal(t, refused, l.again(t.Context(), down, func() error { return refused }), "no link's fault")
	never := func() error { t.Error("it is tried again"); return nil }
	require.Equal(t, refused, l.again(t.Context(), refused, never))

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, l.again(ctx, down, never), context.Canceled)
	l.hurry()
	require.Equal(t, down, l.again(t.Context(), down, never), "the pod stands still")
}
