package quorum

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/drover-mesh/drover/internal/progress"
)

// The sizes from which data travels on a stream of its own, which costs some round trips to open.
const (
	largeCommand = 32 << 10  // at 1 Mbit/s, a smaller proposal arrives before it is hedged
	largeBatch   = 128 << 10 // of entries; a second at that rate
)

// transfers counts large transfers. Each ends when it stalls, so one that is open stands for progress.
type transfers struct {
	mu           sync.Mutex
	open         int
	began, ended time.Time
}

func (t *transfers) begin() (end func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open++; t.open == 1 {
		t.began = time.Now()
	}
	return sync.OnceFunc(func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.open, t.ended = t.open-1, time.Now()
	})
}

// within reports whether a transfer was open in the last d.
func (t *transfers) within(d time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open > 0 || time.Since(t.ended) < d
}

// busyFor reports whether transfers have been open for all of the last d.
func (t *transfers) busyFor(d time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open > 0 && time.Since(t.began) >= d
}

// report counts the transfers as the progress of ctx, until stop is called.
func (t *transfers) report(ctx context.Context, every time.Duration) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	go func() {
		for tick := time.Tick(every); ; {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}
			if t.within(every) {
				progress.Report(ctx)
			}
		}
	}()
	return stop
}

// count makes a connection a transfer, until it is closed.
func (t *transfers) count(c net.Conn) net.Conn { return countedConn{c, t.begin()} }

type countedConn struct {
	net.Conn
	end func()
}

func (c countedConn) Close() error {
	c.end()
	return c.Conn.Close()
}
