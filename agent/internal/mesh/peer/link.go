package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/transport"
	"github.com/drover-mesh/drover/transport/lasting"
)

const (
	// defaultLinkTimeout is how long a move waits for an unreachable target, unless the move sets its own limit.
	defaultLinkTimeout = 2 * time.Minute
	// redialAfter is the pause between two attempts. An attempt that gets no reply takes five seconds.
	redialAfter = 250 * time.Millisecond
)

// abandoned is the reset code for a connection whose stream will resume on another connection.
const abandoned = transport.FirstUserCode + 1

// Link retries requests to the node that receives a pod or its standby. While the pod is running, a request that fails because
// of a lost connection waits for a new connection.
type Link struct {
	node    string
	timeout time.Duration
	log     *slog.Logger

	waiting  sync.RWMutex // read-locked by each request that is retrying
	failFast bool         // guarded by waiting; set by stopRetrying

	mu      sync.Mutex
	waiters int
	since   time.Time // when the outage began; valid while waiters > 0
}

// NewLink returns a link that retries for up to timeout. 0 selects the default.
func NewLink(node string, timeout time.Duration, log *slog.Logger) *Link {
	return &Link{node: node, timeout: cmp.Or(timeout, defaultLinkTimeout), log: log}
}

// Disconnected reports whether err is a connection failure, so that a retry on a new connection may succeed.
func Disconnected(err error) bool {
	if reset, ok := errors.AsType[*transport.ResetError](err); ok {
		return reset.Code != transport.FirstUserCode // that code aborts a stream permanently
	}
	return errors.Is(err, transport.ErrLost) || errors.Is(err, transport.ErrUnreachable) || errors.Is(err, lasting.ErrBroken) ||
		errors.Is(err, transport.ErrRefused) // the peer's agent is starting or stopping
}

// retry repeats try, which has failed with err, until the link is back. See [lasting.Again].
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
	l.log.Warn("link is down; the transfer is waiting for it", "to", l.node, "err", err)
	start := l.begin()
	defer l.end()
	for Disconnected(err) && time.Since(start) < l.timeout {
		if !task.Sleep(ctx, redialAfter) {
			return context.Cause(ctx)
		}
		err = try()
	}
	if Disconnected(err) {
		return fmt.Errorf("%s was unreachable for %s: %w", l.node, l.timeout, err)
	}
	l.log.Info("stopped waiting for the link", "to", l.node, "after", time.Since(start), "err", err)
	return err
}

// resumeWindow returns how long the target must keep an interrupted stream. It exceeds the timeout, because the target may
// notice the outage first.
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
	if l.waiters++; l.waiters == 1 {
		l.since = now
	}
	return now
}

func (l *Link) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiters--
}

// downFor returns how long requests have been waiting for the link, or 0 if none is.
func (l *Link) downFor() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiters == 0 {
		return 0
	}
	return time.Since(l.since)
}

// stopRetrying waits until no request is retrying. From then on, a lost connection fails the request.
func (l *Link) stopRetrying() {
	l.waiting.Lock()
	defer l.waiting.Unlock()
	l.failFast = true
}
