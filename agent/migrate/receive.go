package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// commitWait is how long a node waits for its view to show a move that a peer refers to, or for an earlier move to end.
const commitWait = 5 * time.Second

// commitWait returns that time for this move. It is longer for a retry, because an agent that has just started must
// find the mesh first.
func (p Plan) commitWait() time.Duration {
	if p.After != "" {
		return time.Minute
	}
	return commitWait
}

// receive finds an arrival that still accepts data. The caller must call done. r is closed if the move ends first.
func (a *Arrivals) receive(peer, id string, r io.Closer) (x *arrival, done func(), err error) {
	if x, err = a.find(peer, id); err != nil {
		return nil, nil, err
	}
	x.mu.RLock()
	if !x.receives() {
		x.mu.RUnlock()
		return nil, nil, x.refusal("is not accepting data")
	}
	stop := context.AfterFunc(x.over, func() { _ = r.Close() })
	return x, func() {
		stop()
		x.driver.post(event{in: decide.Heard{}})
		x.mu.RUnlock()
	}, nil
}

// refusal returns the error for a request that the move does not accept.
func (x *arrival) refusal(why string) error {
	if x.earlier {
		return fmt.Errorf("%w: move %s %s", ErrStopped, x.plan.ID, why)
	}
	return fmt.Errorf("move %s %s", x.plan.ID, why)
}

// receives reports whether data from the source is accepted.
func (x *arrival) receives() bool {
	x.stateMu.Lock()
	defer x.stateMu.Unlock()
	return x.accepting && !x.taken
}

// Layer receives the blob of a read-only layer. Like the methods below, it closes r if the move ends meanwhile.
func (a *Arrivals) Layer(ctx context.Context, peer, id string, d state.Digest, r io.ReadCloser) error {
	x, done, err := a.receive(peer, id, r)
	if err != nil {
		return err
	}
	defer done()
	return x.driver.operation("receive layer", func() error { return a.dest.ImportLayer(ctx, x.plan, d, r) })
}

// Files returns a function that lists the pod's files which this node has from an earlier move.
func (a *Arrivals) Files(ctx context.Context, peer, id string) (write func(io.Writer) error, err error) {
	x, done, err := a.receive(peer, id, io.NopCloser(nil))
	if err != nil {
		return nil, err
	}
	defer done()
	return a.dest.Files(ctx, x.plan)
}

// Upper receives a generation of the pod's writable layer. It first waits for the given number of earlier generations,
// which may still be in transit.
func (a *Arrivals) Upper(ctx context.Context, peer, id string, after int, r io.ReadCloser) error {
	if x, err := a.find(peer, id); err == nil && x.receives() {
		if err := x.inbound.awaitUppers(x.over, after); err != nil {
			return err
		}
	}
	x, done, err := a.receive(peer, id, r)
	if err != nil {
		return err
	}
	defer done()
	a.reach(x.over, x.plan, AsTarget, "presync")
	if err := x.driver.operation("receive files", func() error { return a.dest.ApplyUpper(ctx, x.plan, r) }); err != nil {
		return x.inbound.abort(fmt.Errorf("receiving the writable layer: %w", err))
	}
	x.inbound.addUpper()
	return nil
}

// Pages receives the pod's memory, while it runs at the source and once more when it is frozen.
func (a *Arrivals) Pages(ctx context.Context, peer, id string, r io.ReadCloser) error {
	x, done, err := a.receive(peer, id, r)
	if err != nil {
		return err
	}
	defer done()
	a.reach(x.over, x.plan, AsTarget, "precopy")
	if err := x.driver.operation("receive memory", func() error { return a.dest.Pages(ctx, x.plan, r) }); err != nil {
		return x.inbound.abort(fmt.Errorf("receiving the pod's memory: %w", err))
	}
	x.inbound.addPages()
	return nil
}

// Image receives a checkpoint image, up to the end of r.
func (a *Arrivals) Image(ctx context.Context, peer, id, name string, r io.ReadCloser) error {
	x, done, err := a.receive(peer, id, r)
	if err != nil {
		return err
	}
	defer done()
	if x.readied.Load() { // earlier images arrive while the pod still runs
		a.reach(x.over, x.plan, AsTarget, "final")
	}
	f, err := a.image(ctx, x, name, r)
	if err != nil {
		return x.inbound.abort(fmt.Errorf("receiving image %q: %w", name, err))
	}
	x.inbound.addImage(f)
	return nil
}

// Lost reports that a stream of an incoming move broke between two items, so that a take-over stops waiting for more.
func (a *Arrivals) Lost(peer, id string, why error) {
	if x, err := a.find(peer, id); err == nil {
		_ = x.inbound.abort(fmt.Errorf("the stream from %s broke: %w", peer, why))
	}
}

func (a *Arrivals) image(ctx context.Context, x *arrival, name string, r io.Reader) (File, error) {
	if !fs.ValidPath(name) || name == "." || strings.Count(name, "/") > 1 || strings.ContainsRune(name, 0) {
		return File{}, errors.New("invalid image name")
	}
	if err := x.inbound.checkImage(); err != nil {
		return File{}, err
	}
	return a.dest.Image(ctx, x.plan, name, r)
}
