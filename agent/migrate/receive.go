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

// hearsay is how long a node waits to hear of a move that a peer speaks of, or for the end of an earlier one.
const hearsay = 5 * time.Second

// hearsay is that time for a move. An agent that has just started has to find the mesh first.
func (p Plan) hearsay() time.Duration {
	if p.After != "" {
		return time.Minute
	}
	return hearsay
}

// receive finds an arrival that may still receive. The caller calls done; r is closed if the move ends before.
func (a *Arrivals) receive(peer, id string, r io.Closer) (x *arrival, done func(), err error) {
	if x, err = a.find(peer, id); err != nil {
		return nil, nil, err
	}
	x.mu.RLock()
	if !x.receives() {
		x.mu.RUnlock()
		return nil, nil, x.refusal("receives nothing now")
	}
	stop := context.AfterFunc(x.over, func() { _ = r.Close() })
	return x, func() {
		stop()
		x.driver.tell(event{in: decide.Heard{}})
		x.mu.RUnlock()
	}, nil
}

// refusal says that something came that isn't taken.
func (x *arrival) refusal(why string) error {
	if x.earlier {
		return fmt.Errorf("%w: move %s %s", ErrStopped, x.plan.ID, why)
	}
	return fmt.Errorf("move %s %s", x.plan.ID, why)
}

// receives says whether what the source sends is taken.
func (x *arrival) receives() bool {
	x.news.Lock()
	defer x.news.Unlock()
	return x.takes && !x.taken
}

// Layer receives the blob of a read-only layer. Here and below r is closed if the move ends meanwhile.
func (a *Arrivals) Layer(ctx context.Context, peer, id string, d state.Digest, r io.ReadCloser) error {
	x, done, err := a.receive(peer, id, r)
	if err != nil {
		return err
	}
	defer done()
	return a.dest.ImportLayer(ctx, x.plan, d, r)
}

// Files returns what describes those files of the pod that are here from an earlier visit.
func (a *Arrivals) Files(ctx context.Context, peer, id string) (write func(io.Writer) error, err error) {
	x, done, err := a.receive(peer, id, io.NopCloser(nil))
	if err != nil {
		return nil, err
	}
	defer done()
	return a.dest.Files(ctx, x.plan)
}

// Upper receives a generation of the pod's writable layer, after so many others. Those may still be on their way.
func (a *Arrivals) Upper(ctx context.Context, peer, id string, after int, r io.ReadCloser) error {
	if x, err := a.find(peer, id); err == nil && x.receives() {
		if err := x.cargo.awaitUppers(x.over, after); err != nil {
			return err
		}
	}
	x, done, err := a.receive(peer, id, r)
	if err != nil {
		return err
	}
	defer done()
	a.reach(x.over, AsTarget, "presync")
	if err := a.dest.ApplyUpper(ctx, x.plan, r); err != nil {
		return x.cargo.broke(fmt.Errorf("receiving the writable layer: %w", err))
	}
	x.cargo.addUpper()
	return nil
}

// Pages receives the pod's memory, while it runs at the source and once more when it is frozen.
func (a *Arrivals) Pages(ctx context.Context, peer, id string, r io.ReadCloser) error {
	x, done, err := a.receive(peer, id, r)
	if err != nil {
		return err
	}
	defer done()
	a.reach(x.over, AsTarget, "precopy")
	if err := a.dest.Pages(ctx, x.plan, r); err != nil {
		return x.cargo.broke(fmt.Errorf("receiving the pod's memory: %w", err))
	}
	x.cargo.addPages()
	return nil
}

// Image receives a checkpoint image, up to the end of r.
func (a *Arrivals) Image(ctx context.Context, peer, id, name string, r io.ReadCloser) error {
	x, done, err := a.receive(peer, id, r)
	if err != nil {
		return err
	}
	defer done()
	if x.readied.Load() { // those before come while the pod runs
		a.reach(x.over, AsTarget, "final")
	}
	f, err := a.image(ctx, x, name, r)
	if err != nil {
		return x.cargo.broke(fmt.Errorf("receiving image %q: %w", name, err))
	}
	x.cargo.addImage(f)
	return nil
}

// Ready is [Destination.Ready].
func (a *Arrivals) Ready(ctx context.Context, peer, id string) error {
	x, err := a.find(peer, id)
	if err == nil {
		a.dest.Ready(ctx, x.plan)
		x.readied.Store(true)
	}
	return err
}

// Lost says that a stream to an arrival has broken, between what it brought: a take-over that waits for more of it
// need not wait longer.
func (a *Arrivals) Lost(peer, id string, why error) {
	if x, err := a.find(peer, id); err == nil {
		_ = x.cargo.broke(fmt.Errorf("the stream from %s broke: %w", peer, why))
	}
}

func (a *Arrivals) image(ctx context.Context, x *arrival, name string, r io.Reader) (File, error) {
	if !fs.ValidPath(name) || name == "." || strings.Count(name, "/") > 1 || strings.ContainsRune(name, 0) {
		return File{}, errors.New("this can't be the name of an image")
	}
	if err := x.cargo.room(); err != nil {
		return File{}, err
	}
	return a.dest.Image(ctx, x.plan, name, r)
}
