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

// firstPagesTimeout is how long an image waits for the first pages. They were sent before it, but on another stream, which
// packet loss can delay.
const firstPagesTimeout = 5 * time.Second

// Receiver writes the memory of incoming pods to page stores, and keeps the shared memory of sealed stores. All its maps are
// keyed by move ID.
type Receiver struct {
	Driver   driver.Inspector
	Node     *node.Node
	Pagers   *Pagers
	mu       sync.Mutex
	prepared map[string]*store.Store // stores whose stream has not started yet
	open     map[string]*store.Store
	shared   map[string]*store.Shared
	added    chan struct{} // closed and replaced whenever a store is added to open
}

// NewReceiver returns a receiver without stores.
func NewReceiver(n *node.Node, d driver.Inspector, pagers *Pagers) *Receiver {
	return &Receiver{
		Node: n, Driver: d, Pagers: pagers,
		prepared: map[string]*store.Store{}, open: map[string]*store.Store{}, shared: map[string]*store.Shared{}, added: make(chan struct{}),
	}
}

// Unsupported returns why a pod's memory can't be restored from a page store here, or "" if it can.
func (rc *Receiver) Unsupported(ctx context.Context, f migrate.Facts) (string, error) {
	features, err := rc.Node.Features(ctx)
	if err != nil {
		return "", err
	}
	free, err := rc.Pagers.freeSpace()
	switch {
	case err != nil:
		return "", err
	case !features.Userfaultfd:
		return rc.Node.Name + " can't restore memory from pages: its kernel has no userfaultfd with events, or its CRIU can't use it", nil
	case f.Unshares != "":
		return f.Unshares, nil
	case free < f.MemoryBytes:
		return fmt.Sprintf("%s has room for %d MiB of pages in %s, and the pod has %d MiB", rc.Node.Name, free>>20, rc.Pagers.root, f.MemoryBytes>>20), nil
	}
	return "", nil
}

// Preload creates the store of a move, and calls load to fill it with memory that this node already has. Receive adds the rest.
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

// Load creates the store for a restore, calls load to fill it with all of the pod's memory, and seals it.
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

// Receive stores the stream of an incoming pod's pages.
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

// UnpackImage decodes a CRIU image from r to w, and returns its size and SHA-256.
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
	n, err := io.Copy(io.Discard, r) // read up to the end frame, which follows the image
	if err == nil && n > 0 {
		err = fmt.Errorf("%d unexpected bytes follow an image", n)
	}
	return size, digest, err
}

// Seal checks that a move's store matches the source's checksum, and closes it.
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

// Discard removes the memory received for a move. The pod must have no processes here.
func (rc *Receiver) Discard(ctx context.Context, p migrate.Plan) error {
	return errors.Join(rc.Close(p.ID), rc.Pagers.End(ctx, p.Pod.UID))
}

// Close closes the store and the shared memory of a move. What the pod has mapped stays valid.
func (rc *Receiver) Close(move string) error {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	var errs []error
	for _, stores := range []map[string]*store.Store{rc.prepared, rc.open} {
		if s, ok := stores[move]; ok {
			errs = append(errs, s.Close())
			delete(stores, move)
		}
	}
	if s, ok := rc.shared[move]; ok {
		errs = append(errs, s.Close())
	}
	delete(rc.shared, move)
	return errors.Join(errs...)
}

// create creates the page store of an incoming pod, and starts its pager process. The caller must register the store.
func (rc *Receiver) create(p migrate.Plan) (*store.Store, error) {
	free, err := rc.Pagers.freeSpace()
	if err != nil {
		return nil, err
	}
	s, err := store.Create(rc.Pagers.Dir(p.Pod.UID), max(free, 1))
	if err != nil {
		return nil, err
	}
	if err := rc.Pagers.prepare(p.Pod.UID); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (rc *Receiver) prepare(move string, s *store.Store) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.prepared[move] = s
}

// takePrepared removes and returns a prepared store, or nil if there is none.
func (rc *Receiver) takePrepared(move string) *store.Store {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	s := rc.prepared[move]
	delete(rc.prepared, move)
	return s
}

func (rc *Receiver) put(move string, s *store.Store) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.open[move] = s
	close(rc.added)
	rc.added = make(chan struct{})
}

// get waits for the store of a move and returns it.
func (rc *Receiver) get(ctx context.Context, move string) (*store.Store, error) {
	ctx, cancel := context.WithTimeout(ctx, firstPagesTimeout)
	defer cancel()
	for {
		rc.mu.Lock()
		s, added := rc.open[move], rc.added
		rc.mu.Unlock()
		if s != nil {
			return s, nil
		}
		select {
		case <-added:
		case <-ctx.Done():
			return nil, fmt.Errorf("no memory of move %s has arrived: %w", move, ctx.Err())
		}
	}
}
