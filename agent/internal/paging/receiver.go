package paging

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// Receiver are the page stores that are being filled, and the shared memory of those that were, by move.
type Receiver struct {
	Driver   driver.Inspector
	Node     *node.Node
	Pagers   *Pagers
	mu       sync.Mutex
	prepared map[string]*store.Store // those whose stream hasn't begun
	open     map[string]*store.Store
	shared   map[string]*store.Shared
	added    chan struct{} // closed, and made anew, when there is another store
}

func (rc *Receiver) prepare(move string, one *store.Store) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.prepared[move] = one
}

// takePrepared gives a store away that was prepared, nil if there is none.
func (rc *Receiver) takePrepared(move string) *store.Store {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	one := rc.prepared[move]
	delete(rc.prepared, move)
	return one
}

func (rc *Receiver) put(move string, one *store.Store) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.open[move] = one
	close(rc.added)
	rc.added = make(chan struct{})
}

// firstPagesTimeout is for how long an image waits for the first of the memory, which was sent before it, but on another stream: what is lost
// of that is sent again meanwhile.
const firstPagesTimeout = 5 * time.Second

// get returns the store of a move, as soon as there is one.
func (rc *Receiver) get(ctx context.Context, move string) (*store.Store, error) {
	ctx, cancel := context.WithTimeout(ctx, firstPagesTimeout)
	defer cancel()
	for {
		rc.mu.Lock()
		one, came := rc.open[move], rc.added
		rc.mu.Unlock()
		if one != nil {
			return one, nil
		}
		select {
		case <-came:
		case <-ctx.Done():
			return nil, fmt.Errorf("no memory of move %s has come: %w", move, ctx.Err())
		}
	}
}

// Close forgets the store of a move, and its shared memory. Nobody uses them any more, but for what the pod has mapped.
func (rc *Receiver) Close(move string) error {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	var errs []error
	for _, some := range []map[string]*store.Store{rc.prepared, rc.open} {
		if one, ok := some[move]; ok {
			errs = append(errs, one.Close())
			delete(some, move)
		}
	}
	if one, ok := rc.shared[move]; ok {
		errs = append(errs, one.Close())
	}
	delete(rc.shared, move)
	return errors.Join(errs...)
}

// Receive implements [migrate.Destination].
func (rc *Receiver) Receive(ctx context.Context, p migrate.Plan, r io.Reader) error {
	var err error
	s := rc.takePrepared(p.ID)
	if s == nil {
		s, err = rc.create(p)
	}
	if err != nil {
		return err
	}
	rc.put(p.ID, s)
	places, err := rc.places(p.Pod.UID)
	if err == nil {
		err = s.Place(places)
	}
	if err != nil {
		return err
	}
	return s.Receive(ctx, r)
}

// create makes the store of the pages that come with a pod, and starts what will give them to it. The caller hands it to the stores.
func (rc *Receiver) create(p migrate.Plan) (*store.Store, error) {
	room, err := rc.Pagers.freeSpace()
	if err != nil {
		return nil, err
	}
	s, err := store.Create(rc.Pagers.Dir(p.Pod.UID), max(room, 1))
	if err != nil {
		return nil, err
	}
	if err := rc.Pagers.prepare(p.Pod.UID); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Seal implements [migrate.Destination].
func (rc *Receiver) Seal(ctx context.Context, p migrate.Plan, sum migrate.Sum) error {
	s, err := rc.get(ctx, p.ID)
	if err != nil {
		return err
	}
	if err := s.Seal(batch.Sum{Entries: sum.Entries, Hi: sum.Digest[0], Lo: sum.Digest[1]}); err != nil {
		return err
	}
	return rc.seal(p.ID)
}

// UnpackImage writes an image out, and returns its SHA-256.
func (rc *Receiver) UnpackImage(ctx context.Context, p migrate.Plan, w io.Writer, r io.Reader) (size int64, digest []byte, err error) {
	if p.Mode == migrate.StopCopy {
		sum := sha256.New()
		size, err := io.Copy(io.MultiWriter(w, sum), r)
		return size, sum.Sum(nil), err
	}
	s, err := rc.get(ctx, p.ID)
	if err != nil {
		return 0, nil, err
	}
	if size, digest, err = s.Image(r, w); err != nil {
		return 0, nil, err
	}
	n, err := io.Copy(io.Discard, r) // the end of the body comes after that of the image
	if err == nil && n > 0 {
		err = fmt.Errorf("%d bytes follow an image", n)
	}
	return size, digest, err
}

// Discard removes what has come of the pod's memory. No process of the pod is here.
func (rc *Receiver) Discard(ctx context.Context, p migrate.Plan) error {
	return errors.Join(rc.Close(p.ID), rc.Pagers.End(ctx, p.Pod.UID))
}

// Unsupported is why a pod's memory can't be restored from pages here, "" if it can.
func (rc *Receiver) Unsupported(ctx context.Context, f migrate.Facts) (string, error) {
	features, err := rc.Node.Features(ctx)
	if err != nil {
		return "", err
	}
	room, err := rc.Pagers.freeSpace()
	switch {
	case err != nil:
		return "", err
	case !features.Userfaultfd:
		return rc.Node.Name + " can't restore memory from pages: its kernel has no userfaultfd with events, or its CRIU can't use it", nil
	case f.Unshares != "":
		return f.Unshares, nil
	case room < f.MemoryBytes:
		return fmt.Sprintf("%s has room for %d MiB of pages in %s, and the pod has %d MiB", rc.Node.Name, room>>20, rc.Pagers.root, f.MemoryBytes>>20), nil
	}
	return "", nil
}

// NewReceiver returns a receiver without stores.
func NewReceiver(n *node.Node, d driver.Inspector, pagers *Pagers) *Receiver {
	return &Receiver{
		Node: n, Driver: d, Pagers: pagers,
		prepared: map[string]*store.Store{}, open: map[string]*store.Store{}, shared: map[string]*store.Shared{}, added: make(chan struct{}),
	}
}

// Preload creates the store of a move and has load fill it with memory that is here already. Receive continues it.
func (rc *Receiver) Preload(p migrate.Plan, load func(*store.Store) error) error {
	s, err := rc.create(p)
	if err != nil {
		return err
	}
	rc.prepare(p.ID, s)
	if err := load(s); err != nil {
		return err
	}
	s.Expect()
	return nil
}

// Load creates the store for a restore, has load fill it with all of the pod's memory, and seals it.
func (rc *Receiver) Load(ctx context.Context, p migrate.Plan, sum migrate.Sum, load func(*store.Store) error) error {
	s, err := rc.create(p)
	if err != nil {
		return err
	}
	rc.put(p.ID, s)
	if err := load(s); err != nil {
		return err
	}
	return rc.Seal(ctx, p, sum)
}
