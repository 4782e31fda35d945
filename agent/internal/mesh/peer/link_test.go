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

	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/transport"
)

// hashingWriter counts and hashes the bytes of a stream.
type hashingWriter struct {
	mu      sync.Mutex
	hash    hash.Hash
	n       int64
	onWrite func(n int64) // called on each write, with the total so far
}

func (c *hashingWriter) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n += int64(len(b))
	c.onWrite(c.n)
	return c.hash.Write(b)
}

func (c *hashingWriter) sum() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hash.Sum(nil)
}

// The link breaks while a pod's files, memory or standby are being sent. Each upload resumes where it stopped: every byte
// arrives once, and what the target already has is not sent again.
func TestUploadResumesAfterLinkCut(t *testing.T) {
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
			return errors.Join(write(w), w.Close(), w.(pagesWriter).wait())
		},
		"a standby": func(p Client, _ migrate.Plan) error { return p.Upload(t.Context(), frame.Standby, Request{}, write) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			p := s.peer("ams")
			p.Link = NewLink("fra", time.Minute, slog.New(slog.DiscardHandler))
			broken, waited := false, make(chan time.Duration, 1)
			got := &hashingWriter{hash: sha256.New(), onWrite: func(n int64) {
				if n > size/4*3 && !broken {
					broken = true
					s.Break()
					waited <- p.awaitOutage()
					s.Cut.Store(false)
				}
			}}
			s.sink = got
			require.NoError(t, p.Prepare(t.Context(), s.plan))
			before := p.Sent()
			require.NoError(t, send(p, s.plan))
			require.Equal(t, sum[:], got.sum())
			require.Positive(t, <-waited)
			require.Zero(t, p.Away())
			require.Less(t, p.Sent()-before, int64(size/2*3), "the three quarters that had arrived were sent again")

			require.NoError(t, p.Hurry(t.Context()))
			s.Break()
			start := time.Now()
			require.Error(t, send(p, s.plan), "no retry while the pod is frozen")
			require.Less(t, time.Since(start), 50*time.Second, "a retry would wait for a minute")
		})
	}
}

// awaitOutage waits until a request is retrying, and returns how long it has waited. It returns 0 after a minute.
func (c Client) awaitOutage() time.Duration {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for range 60_000 {
		if away := c.Away(); away > 0 {
			return away
		}
		<-tick.C
	}
	return 0
}

func TestLinkRetryTimesOut(t *testing.T) {
	l := NewLink("fra", 10*time.Millisecond, slog.New(slog.DiscardHandler))
	down := fmt.Errorf("dialling: %w", transport.ErrUnreachable)
	err := l.retry(t.Context(), down, func() error { return down })
	require.ErrorIs(t, err, transport.ErrUnreachable)
	require.ErrorContains(t, err, "fra was unreachable for 10ms")

	refused := errors.New("refused")
	require.Equal(t, refused, l.retry(t.Context(), down, func() error { return refused }), "not a connection error")
	never := func() error { t.Error("unexpected retry"); return nil }
	require.Equal(t, refused, l.retry(t.Context(), refused, never))

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, l.retry(ctx, down, never), context.Canceled)
	l.stopRetrying()
	require.Equal(t, down, l.retry(t.Context(), down, never), "no retry while the pod is frozen")
}
