package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/durable"
)

// podRestore is the restore of a pod: one of CRIU's for each container, in an order that is the same whoever looks.
//
// The pod has run as soon as its first container has: that one is let go first, and the others only once it is seen to
// run. So whoever finds it waiting may destroy all, and whoever finds that it ran lets the others follow.
type podRestore struct {
	parts  []*criu.Restore
	names  []string
	finish func() error // what CRIU has left undone, once it has restored all
	check  func() error // that their memory is all there; nil if it is in the images
	// allow returns nil once the pod may run here, by its node's lease.
	allow func(ctx context.Context) error
}

// orderImage says in which order the containers are let go.
const orderImage = "order.json"

// writeOrder writes down in which order the containers are let go.
func writeOrder(work string, r driver.Restore) error {
	var names []string
	for _, c := range r.Bundles() {
		names = append(names, c.Name)
	}
	order, err := json.Marshal(names)
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(work, orderImage), order, 0o600)
}

// openRestore finds the restore that an earlier agent has begun in that directory of a move: all of it that was started, in
// its order. Without one it has no parts.
func openRestore(dir string) (podRestore, error) {
	var out podRestore
	work := filepath.Join(dir, "restore")
	err := readJSON(filepath.Join(work, orderImage), &out.names)
	if errors.Is(err, os.ErrNotExist) {
		return out, nil
	}
	if err != nil {
		return out, err
	}
	for i, name := range out.names {
		part, err := criu.OpenRestore(filepath.Join(work, name))
		if errors.Is(err, os.ErrNotExist) { // nor any after it
			out.names = out.names[:i]
			return out, nil
		}
		if err != nil {
			return out, err
		}
		out.parts = append(out.parts, part)
	}
	return out, nil
}

func readJSON(path string, into any) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// each does something for every part at once.
func (r podRestore) each(do func(*criu.Restore) error) error {
	var g errgroup.Group
	for i, p := range r.parts {
		g.Go(func() error {
			err := do(p)
			if err != nil && len(r.parts) > 1 {
				err = fmt.Errorf("container %s: %w", r.names[i], err)
			}
			return err
		})
	}
	return g.Wait()
}

// Wait implements [migrate.Restore].
func (r podRestore) Wait(ctx context.Context) error {
	checked := make(chan error, 1)
	go func() {
		if r.check == nil {
			checked <- nil
			return
		}
		checked <- r.check()
	}()
	if err := errors.Join(r.each(func(p *criu.Restore) error { return p.Restored(ctx) }), <-checked); err != nil {
		return err
	}
	return r.finish()
}

// Resume implements [migrate.Restore].
func (r podRestore) Resume(ctx context.Context) error {
	if r.allow != nil { // what an earlier agent has resumed ran already
		if err := r.allow(ctx); err != nil {
			return err
		}
	}
	if err := r.parts[0].Resume(ctx); err != nil {
		return err
	}
	return podRestore{parts: r.parts[1:], names: r.names[1:]}.each(func(p *criu.Restore) error { return p.Resume(ctx) })
}

// cancel destroys what was restored, or finishes what had begun to run: then the error is criu.ErrRan.
func (r podRestore) cancel(ctx context.Context) error {
	for i, p := range r.parts {
		err := p.Cancel(ctx)
		if i == 0 && errors.Is(err, criu.ErrRan) {
			return errors.Join(err, r.Resume(ctx))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// destroy ends what was restored and does not run. What runs is left to who removes the pod.
func (r podRestore) destroy(ctx context.Context) error {
	for _, p := range r.parts {
		if err := p.Cancel(ctx); err != nil && !errors.Is(err, criu.ErrRan) {
			return err
		}
	}
	return nil
}
