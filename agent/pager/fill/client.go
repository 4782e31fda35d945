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
	// ErrNone is that there is no pager, and none has come to its end in that directory: none was started there, or it was cancelled.
	ErrNone = errors.New("there is no pager")
	// ErrLost is that the pager and its keeper were killed before all pages were filled in, or that it can't fill in more. What the pod
	// hadn't touched until then reads as zeros, or is waited for in vain: it must not run on.
	ErrLost = errors.New("the pager has ended before all memory was there")
)

// Pager is a pager process as its agent sees it. Its methods may be called concurrently. It holds nothing open: a Pager may be
// forgotten at any time, and the process goes on until all is filled in.
type Pager struct {
	dir string
}

// Open finds the pager of the store in dir, after a restart of the agent. The error is ErrNone if there is none, ErrLost if it was
// killed, or can't go on: one that is still there is returned with that, to be cancelled. One that has ended because all is filled in is no error: then Wait returns at once.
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

// Begin lets the pager fill in what nobody has asked for. It is called once the pod runs; faults are answered from the start. Of a
// pager that has ended because all is filled in it is no error, nor is Arrived.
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

// Progress tells how far it is. Of a pager that has ended because all is filled in, it is Done and nothing else.
func (p *Pager) Progress(ctx context.Context) (Progress, error) {
	a, err := p.ask(ctx, request{Op: opProgress})
	if errors.Is(err, errEnded) {
		return Progress{Done: true}, nil
	}
	return a.Progress, err
}

// Wait waits until all pages are filled in and the pager has let go of all processes: then the store may be removed. The error is
// ErrLost if it was killed before that, or can't go on; ErrNone if it was cancelled.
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
		case fated(err):
			return err
		}
		if err := pause(ctx); err != nil { // another one takes over
			return err
		}
	}
}

// Arrived tells the pager that contents that were absent are in the store now, and marked as present there: who waits for any
// goes on, and those of the pages are filled in. Pages that aren't named here, or that share a content with those, are filled in once
// nothing is absent any more.
func (p *Pager) Arrived(ctx context.Context, pages ...pager.Run) error {
	for {
		n := min(len(pages), maxRuns)
		if _, err := p.ask(ctx, request{Op: opArrived, Pages: pages[:n]}); err != nil || n == len(pages) {
			return unlessEnded(err)
		}
		pages = pages[n:]
	}
}

// Faults calls got with pages that processes of the pod wait for and that are absent from the store: first all that wait already,
// then each as it comes, until ctx ends, got fails, or the pager has ended. A page may be told more than once.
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
		case fated(err):
			return err
		}
		if err := pause(ctx); err != nil {
			return err
		}
	}
}

// gotError is what the caller of Faults failed with.
type gotError struct{ err error }

func (e *gotError) Error() string { return e.err.Error() }

// Cancel ends the pager without filling in anything more. The restored processes must be dead, or they would go on with zeros. One
// that has ended is fine.
func (p *Pager) Cancel(ctx context.Context) error {
	_, err := p.ask(ctx, request{Op: opCancel})
	if err == nil {
		err = p.Wait(ctx)
	}
	if fated(err) {
		return nil
	}
	return err
}

// answerWithin bounds how long a pager may take to answer, the start of another one after its death included.
const answerWithin = 10 * time.Second

// ask asks until it is answered: the pager may be killed meanwhile, and all that is asked may be asked again.
func (p *Pager) ask(ctx context.Context, r request) (answer, error) {
	deadline := time.Now().Add(answerWithin)
	for {
		a, err := p.talk(ctx, r, deadline)
		switch {
		case err == nil && a.Error != "":
			return a, fmt.Errorf("asking the pager to %s: %s", r.Op, a.Error)
		case err == nil, fated(err), ctx.Err() != nil:
			return a, err
		case time.Now().After(deadline):
			return a, fmt.Errorf("asking the pager to %s: %w", r.Op, err)
		}
		if err := pause(ctx); err != nil {
			return a, err
		}
	}
}

// pause is a moment in which the keeper starts another pager.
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

// errEnded is that the pager has ended because all is done.
var errEnded = errors.New("the pager has ended")

// fated says that an error is one of those of fate: there is no pager any more, and none will come.
func fated(err error) bool {
	return errors.Is(err, errEnded) || errors.Is(err, ErrLost) || errors.Is(err, ErrNone)
}

// fate is what a pager has come to on whose socket nobody listens: while it or its keeper lives somebody does. One that was killed
// leaves the socket behind.
func (p *Pager) fate(err error) error {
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
