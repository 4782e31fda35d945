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
	"github.com/drover-mesh/drover/agent/internal/transfer/sockets"
	"github.com/drover-mesh/drover/agent/internal/transfer/subpath"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
)

// maxJSONSize limits the list of a pod's containers and their history, in bytes.
const maxJSONSize = 8 << 20

// podRestore is the restore of a pod: one CRIU restore for each container, in an order that is recorded on disk.
//
// The pod counts as having run once its first container has. That container is resumed first, and the others only after it
// runs. So an agent that finds the first container waiting may destroy all of them, and one that finds that it ran resumes the
// rest.
type podRestore struct {
	parts    []*criu.Restore
	names    []string // the container of each part
	sockets  *sockets.Restore
	subPaths *subpath.Restore
	finish   func() error // completes what CRIU does not restore, once all containers are restored
	check    func() error // verifies that all memory is here; nil if the memory is in the images
	// allow returns nil once this node's lease allows the pod to run.
	allow func(ctx context.Context) error
}

// orderFile records the order in which the containers are resumed.
const orderFile = "order.json"

// writeOrder writes orderFile.
func writeOrder(work string, r driver.Restore) error {
	var names []string
	for _, c := range r.Bundles() {
		names = append(names, c.Name)
	}
	order, err := json.Marshal(names)
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(work, orderFile), order, 0o600)
}

// openRestore finds the restore that an earlier agent started in a move's directory. It returns the containers that were
// started, in order. If there is no restore, the result has no parts.
func openRestore(dir string) (podRestore, error) {
	var out podRestore
	work := filepath.Join(dir, "restore")
	err := readJSON(filepath.Join(work, orderFile), &out.names)
	if errors.Is(err, os.ErrNotExist) {
		return out, nil
	}
	if err != nil {
		return out, err
	}
	for i, name := range out.names {
		part, err := criu.OpenRestore(filepath.Join(work, name))
		if errors.Is(err, os.ErrNotExist) { // the later ones were not started either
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
	data, err := bounded.ReadFile(path, maxJSONSize)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

// each calls do for all containers concurrently.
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
	defer r.sockets.Close()
	checked := make(chan error, 1)
	go func() {
		if r.check == nil {
			checked <- nil
			return
		}
		checked <- r.check()
	}()
	if err := errors.Join(r.each(func(p *criu.Restore) error { return p.Restored(ctx) }), <-checked, r.subPaths.Finish()); err != nil {
		return err
	}
	return errors.Join(r.sockets.Finish(ctx), r.finish())
}

// Resume implements [migrate.Restore].
func (r podRestore) Resume(ctx context.Context) error {
	if r.allow != nil { // nil for a restore that an earlier agent has already resumed
		if err := r.allow(ctx); err != nil {
			return err
		}
	}
	if err := r.parts[0].Resume(ctx); err != nil {
		return err
	}
	return podRestore{parts: r.parts[1:], names: r.names[1:]}.each(func(p *criu.Restore) error { return p.Resume(ctx) })
}

// cancel destroys the restored containers. If the pod has already run, it resumes the rest and returns criu.ErrRan.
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

// destroy ends the restored containers that have not run. Those that have run are left to the pod's removal.
func (r podRestore) destroy(ctx context.Context) error {
	for _, p := range r.parts {
		if err := p.Cancel(ctx); err != nil && !errors.Is(err, criu.ErrRan) {
			return err
		}
	}
	return nil
}
