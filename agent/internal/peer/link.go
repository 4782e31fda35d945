package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/lasting"
)

const (
	// defaultLinkTimeout is how long a move waits for its target to be in reach again, unless it was asked for with a limit of its own.
	defaultLinkTimeout = 2 * time.Minute
	// redialAfter is how long is waited between two attempts; one takes five seconds where nobody answers.
	redialAfter = 250 * time.Millisecond
)

// Link is the way to the node that gets a pod, or a standby of one. As long as the pod runs, what breaks with a connection waits for
// another one.
type Link struct {
	node    string
	timeout time.Duration
	log     *slog.Logger

	waiting  sync.RWMutex // held by those who wait
	failFast bool         // guarded by waiting: from now on nobody does

	mu    sync.Mutex
	waits int
	since time.Time // with waits: since when somebody does
}

// NewLink is one that is waited for so long, 0 being as long as is usual.
func NewLink(node string, patience time.Duration, log *slog.Logger) *Link {
	return &Link{node: node, timeout: cmp.Or(patience, defaultLinkTimeout), log: log}
}

// abandoned is the code with which a connection is given up whose stream goes on over another one.
const abandoned = transport.FirstUserCode + 1

// Disconnected says that another connection may do better.
func Disconnected(err error) bool {
	if reset, ok := errors.AsType[*transport.ResetError](err); ok {
		return reset.Code != transport.FirstUserCode // with which streams are given up for good
	}
	return errors.Is(err, transport.ErrLost) || errors.Is(err, transport.ErrUnreachable) || errors.Is(err, lasting.ErrBroken) ||
		errors.Is(err, transport.ErrRefused) // by an agent that starts or stops
}

// retry repeats try, whose error was err, until the link is back: see [lasting.Again].
func (l *Link) retry(ctx context.Context, err error, try func() error) error {
	err = l.repeat(ctx, err, try)
	if errors.Is(err, lasting.ErrForgotten) {
		return fmt.Errorf("%w: %w", migrate.ErrStopped, err)
	}
	return err
}

func (l *Link) repeat(ctx context.Context, err error, try func() error) error {
	if l == nil || !Disconnected(err) {
		return err
	}
	l.waiting.RLock()
	defer l.waiting.RUnlock()
	if l.failFast {
		return err
	}
	l.log.Warn("what is under way waits for a link", "to", l.node, "err", err)
	begun := l.begin()
	defer l.end()
	for Disconnected(err) && time.Since(begun) < l.timeout {
		if !task.Sleep(ctx, redialAfter) {
			return context.Cause(ctx)
		}
		err = try()
	}
	if Disconnected(err) {
		return fmt.Errorf("%s was out of reach for %s: %w", l.node, l.timeout, err)
	}
	l.log.Info("what is under way waits no longer for a link", "to", l.node, "after", time.Since(begun), "err", err)
	return err
}

// resumeWindow is how long the target keeps what has come of a stream that is cut off. It may notice that sooner than this end.
func (l *Link) resumeWindow() time.Duration {
	if l == nil {
		return 0
	}
	l.waiting.RLock()
	defer l.waiting.RUnlock()
	if l.failFast {
		return 0
	}
	return l.timeout + 2*transport.DeadAfter
}

func (l *Link) begin() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.waits++; l.waits == 1 {
		l.since = now
	}
	return now
}

func (l *Link) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waits--
}

// downFor is for how long somebody has been waiting.
func (l *Link) downFor() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waits == 0 {
		return 0
	}
	return time.Since(l.since)
}

// stopRetrying returns when nobody waits any more. From then on what breaks with the link fails.
func (l *Link) stopRetrying() {
	l.waiting.Lock()
	defer l.waiting.Unlock()
	l.failFast = true
}
