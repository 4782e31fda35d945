package fill

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
)

var (
	// ErrNone means that no pager is running in the directory and none has completed there. Either none was started, or it was
	// cancelled.
	ErrNone = errors.New("there is no pager")
	// ErrLost means that the pager and its watchdog were killed before all pages were filled in, or that the pager cannot
	// continue. The missing pages read as zeros or block forever, so the pod must be stopped.
	ErrLost = errors.New("the pager has ended before all memory was there")
)

// Pager is the agent's client for a pager process. It is safe for concurrent use. It holds no resources and can be dropped at
// any time; the process runs until all pages are filled in.
type Pager struct {
	dir string
}

// Open finds the pager of the store in dir after an agent restart. It returns ErrNone if there is no pager, and ErrLost if the
// pager was killed or has failed. A failed pager that is still running is returned along with ErrLost so that the caller can
// cancel it. A pager that has completed is not an error, and its Wait returns immediately.
func Open(ctx context.Context, dir string) (*Pager, error) {
	p := &Pager{dir: dir}
	if _, err := os.Lstat(filepath.Join(dir, socketName)); errors.Is(err, os.ErrNotExist) && !p.ended() {
		return nil, ErrNone
	}
	how, err := p.Progress(ctx)
	if err != nil {
		return nil, err
	}
	if how.Failed != "" {
		return p, fmt.Errorf("%w: %s", ErrLost, how.Failed)
	}
	return p, nil
}

// Begin starts background filling. Call it once the pod runs; faults are served even before that. Begin and Arrived succeed if
// the pager has already completed.
func (p *Pager) Begin(ctx context.Context) error {
	_, err := p.ask(ctx, request{Op: opBegin})
	return unlessEnded(err)
}

func unlessEnded(err error) error {
	if errors.Is(err, errEnded) {
		return nil
	}
	return err
}

// Progress returns the pager's progress. If the pager has completed and exited, only Done is set.
func (p *Pager) Progress(ctx context.Context) (Progress, error) {
	a, err := p.ask(ctx, request{Op: opProgress})
	if errors.Is(err, errEnded) {
		return Progress{Done: true}, nil
	}
	return a.Progress, err
}

// Wait blocks until all pages are filled in and the pager has released all processes. The store may then be removed. Wait
// returns ErrLost if the pager was killed or has failed, and ErrNone if it was cancelled.
func (p *Pager) Wait(ctx context.Context) error {
	for {
		a, err := p.talk(ctx, request{Op: opWait}, time.Time{})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		switch {
		case err == nil && a.Error != "":
			return fmt.Errorf("%w: %s", ErrLost, a.Error)
		case errors.Is(err, errEnded):
			return nil
		case isGone(err):
			return err
		}
		if err := pause(ctx); err != nil { // a new pager is taking over
			return err
		}
	}
}

// Arrived tells the pager that missing content is now in the store and marked present. The pager resolves the faults that wait
// for it and fills in the given pages. Other pages, including those that share a slot with the given ones, are filled in once
// the store is complete.
func (p *Pager) Arrived(ctx context.Context, pages ...pager.Run) error {
	for {
		n := min(len(pages), maxRuns)
		if _, err := p.ask(ctx, request{Op: opArrived, Pages: pages[:n]}); err != nil || n == len(pages) {
			return unlessEnded(err)
		}
		pages = pages[n:]
	}
}

// Faults calls got with the faulted pages that are missing from the store: first the pending ones, then each new one. It
// returns when ctx is done, got fails, or the pager exits. A page may be reported more than once.
func (p *Pager) Faults(ctx context.Context, got func([]Fault) error) error {
	for {
		err := p.stream(ctx, got)
		var refused *gotError
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, &refused):
			return refused.err
		case errors.Is(err, errEnded):
			return nil
		case isGone(err):
			return err
		}
		if err := pause(ctx); err != nil {
			return err
		}
	}
}

// gotError wraps an error from the callback of Faults.
type gotError struct{ err error }

func (e *gotError) Error() string { return e.err.Error() }

// Cancel stops the pager without filling in more pages. The restored processes must be dead, or they would read zeros. It is
// not an error if the pager has already exited.
func (p *Pager) Cancel(ctx context.Context) error {
	_, err := p.ask(ctx, request{Op: opCancel})
	if err == nil {
		err = p.Wait(ctx)
	}
	if isGone(err) {
		return nil
	}
	return err
}

// requestTimeout is the timeout of a request. It includes the time to restart a killed pager.
const requestTimeout = 10 * time.Second

// ask retries a request until it gets a response, because the pager may be killed at any time. All requests are idempotent.
func (p *Pager) ask(ctx context.Context, r request) (answer, error) {
	deadline := time.Now().Add(requestTimeout)
	for {
		a, err := p.talk(ctx, r, deadline)
		switch {
		case err == nil && a.Error != "":
			return a, fmt.Errorf("asking the pager to %s: %s", r.Op, a.Error)
		case err == nil, isGone(err), ctx.Err() != nil:
			return a, err
		case time.Now().After(deadline):
			return a, fmt.Errorf("asking the pager to %s: %w", r.Op, err)
		}
		if err := pause(ctx); err != nil {
			return a, err
		}
	}
}

// pause waits briefly so that the watchdog can start a new pager.
func pause(ctx context.Context) error {
	t := time.NewTimer(time.Millisecond)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}

// errEnded means that the pager has completed and exited.
var errEnded = errors.New("the pager has ended")

// isGone reports whether err means that the pager is gone and will not be restarted.
func isGone(err error) bool {
	return errors.Is(err, errEnded) || errors.Is(err, ErrLost) || errors.Is(err, ErrNone)
}

// goneReason converts a dial error into the reason why the pager is gone. The socket accepts connections while the pager or its
// watchdog is alive. A killed pager leaves the socket file behind.
func (p *Pager) goneReason(err error) error {
	switch {
	case p.ended():
		return errEnded
	case errors.Is(err, unix.ECONNREFUSED):
		return ErrLost
	case errors.Is(err, unix.ENOENT):
		return ErrNone
	}
	return err
}

func (p *Pager) ended() bool {
	_, err := os.Stat(filepath.Join(p.dir, endName))
	return err == nil
}
