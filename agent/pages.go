package agent

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/criu"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/store"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// stores are the page stores that are being filled, and the shared memory of those that were, by move.
type stores struct {
	mu       sync.Mutex
	prepared map[string]*store.Store // those whose stream hasn't begun
	open     map[string]*store.Store
	shared   map[string]*store.Shared
	came     chan struct{} // closed, and made anew, when there is another store
}

func newStores() *stores {
	return &stores{prepared: map[string]*store.Store{}, open: map[string]*store.Store{}, shared: map[string]*store.Shared{}, came: make(chan struct{})}
}

func (s *stores) prepare(move string, one *store.Store) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.prepared[move] = one
}

// takePrepared gives a store away that was prepared, nil if there is none.
func (s *stores) takePrepared(move string) *store.Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := s.prepared[move]
	delete(s.prepared, move)
	return one
}

func (s *stores) put(move string, one *store.Store) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open[move] = one
	close(s.came)
	s.came = make(chan struct{})
}

// overtaking is for how long an image waits for the first of the memory, which was sent before it, but on another stream: what is lost
// of that is sent again meanwhile.
const overtaking = 5 * time.Second

// get returns the store of a move, as soon as there is one.
func (s *stores) get(ctx context.Context, move string) (*store.Store, error) {
	ctx, cancel := context.WithTimeout(ctx, overtaking)
	defer cancel()
	for {
		s.mu.Lock()
		one, came := s.open[move], s.came
		s.mu.Unlock()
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

// close forgets the store of a move, and its shared memory. Nobody uses them any more, but for what the pod has mapped.
func (s *stores) close(move string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, some := range []map[string]*store.Store{s.prepared, s.open} {
		if one, ok := some[move]; ok {
			errs = append(errs, one.Close())
			delete(some, move)
		}
	}
	if one, ok := s.shared[move]; ok {
		errs = append(errs, one.Close())
	}
	delete(s.shared, move)
	return errors.Join(errs...)
}

// Pages implements [migrate.Destination].
func (d destination) Pages(ctx context.Context, p migrate.Plan, r io.Reader) error {
	var err error
	s := d.stores.takePrepared(p.ID)
	if s == nil {
		s, err = d.beginPages(p)
	}
	if err != nil {
		return err
	}
	d.stores.put(p.ID, s)
	places, err := d.places(p.Pod.UID)
	if err == nil {
		err = s.Place(places)
	}
	if err != nil {
		return err
	}
	return s.Receive(ctx, r)
}

// preparePages fills the store of a pod that comes to where its standby is with the memory of that.
func (d destination) preparePages(ctx context.Context, p migrate.Plan) error {
	if p.Standby == "" {
		return nil
	}
	if err := d.replicas.follow(ctx, p.Standby); err != nil {
		return err
	}
	s, err := d.beginPages(p)
	if err != nil {
		return err
	}
	d.stores.prepare(p.ID, s)
	if err := d.replicas.giveMemory(ctx, p.Pod.UID, p.Standby, s); err != nil {
		return err
	}
	s.Expect()
	return nil
}

// beginPages makes the store of the pages that come with a pod, and starts what will give them to it. The caller hands it to the stores.
func (d destination) beginPages(p migrate.Plan) (*store.Store, error) {
	room, err := d.pagers.room()
	if err != nil {
		return nil, err
	}
	s, err := store.Create(d.pagers.dir(p.Pod.UID), max(room, 1))
	if err != nil {
		return nil, err
	}
	if err := d.pagers.prepare(p.Pod.UID); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Seal implements [migrate.Destination].
func (d destination) Seal(ctx context.Context, p migrate.Plan, sum migrate.Sum) error {
	s, err := d.stores.get(ctx, p.ID)
	if err != nil {
		return err
	}
	if err := s.Seal(batch.Sum{Entries: sum.Entries, Hi: sum.Digest[0], Lo: sum.Digest[1]}); err != nil {
		return err
	}
	return d.stores.seal(p.ID)
}

// Image implements [migrate.Destination].
func (d destination) Image(ctx context.Context, p migrate.Plan, name string, r io.Reader) (migrate.File, error) {
	f, err := os.OpenFile(filepath.Join(d.moveDir(p.ID), "images", name), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return migrate.File{}, err
	}
	size, digest, err := d.unpack(ctx, p, &sparing{file: f, spare: spare}, r)
	if err = errors.Join(err, f.Close()); err != nil {
		return migrate.File{}, err
	}
	if record := (pod.Record{}); name == recordImage && readJSON(f.Name(), &record) == nil { // else the restore says so
		d.ahead.expect(p.ID, record)
	}
	if container, file := path.Split(name); file == criu.FirstImage {
		if err := d.ahead.begin(ctx, p.ID, path.Clean(container)); err != nil { // what can't be used is started again
			d.log.Warn("CRIU starts only when the pod has come", "pod", p.Pod.Name, "move", p.ID, "err", err)
		}
	}
	return migrate.File{Name: name, Size: size, Digest: sha256Digest(digest)}, nil
}

// unpack writes an image out, and returns its SHA-256.
func (d destination) unpack(ctx context.Context, p migrate.Plan, w io.Writer, r io.Reader) (size int64, digest []byte, err error) {
	if p.Mode == migrate.StopCopy {
		sum := sha256.New()
		size, err := io.Copy(io.MultiWriter(w, sum), r)
		return size, sum.Sum(nil), err
	}
	s, err := d.stores.get(ctx, p.ID)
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

// forgetPages removes what has come of the pod's memory. No process of the pod is here.
func (d destination) forgetPages(ctx context.Context, p migrate.Plan) error {
	return errors.Join(d.stores.close(p.ID), d.pagers.end(ctx, p.Pod.UID))
}

// Paging implements [migrate.Destination]. In a move that has left nothing behind all pages are here.
func (d destination) Paging(ctx context.Context, p migrate.Plan) error {
	if why := d.bereft(p.Pod.UID); why != "" { // it was ended already
		return fmt.Errorf("%w: %s", migrate.ErrBereft, why)
	}
	x, err := d.pagers.borrow(ctx, p)
	if err != nil || x == nil {
		return err
	}
	if err := x.rest(ctx); err != nil {
		return err
	}
	return d.pagers.repay(p.Pod.UID)
}

// Image implements [migrate.Source].
func (s source) Image(_ context.Context, i migrate.Image, w io.Writer) (migrate.File, error) {
	f, err := os.Open(i.Path)
	if err != nil {
		return migrate.File{}, err
	}
	defer f.Close()
	sum := sha256.New()
	size, err := io.Copy(io.MultiWriter(w, sum), f)
	return migrate.File{Name: i.Name, Size: size, Digest: state.Digest(sha256Digest(sum.Sum(nil)))}, err
}
