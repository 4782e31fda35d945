package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/pager/fill"
	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/state"
)

// spare is what must stay free beside what a pod brings, in bytes.
const spare = 64 << 20

// destination is this host as a pod comes to it.
type destination struct{ *host }

var _ migrate.Destination = destination{}

// Prepare implements [migrate.Destination].
func (d destination) Prepare(ctx context.Context, p migrate.Plan) error {
	if p.Source != p.Target { // who restores it here from a checkpoint has claimed it
		if err := d.departed(ctx, p.Pod); err != nil {
			return err
		}
	}
	if err := d.ahead.cancel(ctx, p.ID); err != nil { // of an earlier attempt
		return err
	}
	images := filepath.Join(d.moveDir(p.ID), "images")
	dirs := []string{images}
	for _, c := range p.Pod.Containers {
		dirs = append(dirs, filepath.Join(images, c.Name))
	}
	if err := freshDirs(dirs...); err != nil {
		return err
	}
	if err := errors.Join(d.forgetPages(ctx, p), d.preparePages(ctx, p)); err != nil { // of an earlier visit; for this one
		return err
	}
	if _, err := d.router.Prepare(ctx, p.Pod, true); err != nil {
		return fmt.Errorf("preparing the pod's network: %w", err)
	}
	if err := d.fenced.expect(ctx, p.Pod); err != nil {
		return fmt.Errorf("preparing the pod's fence: %w", err)
	}
	return nil
}

// ImportLayer implements [migrate.Destination].
func (d destination) ImportLayer(ctx context.Context, p migrate.Plan, digest state.Digest, r io.Reader) error {
	if !slices.Contains(p.Pod.Layers(), digest) {
		return fmt.Errorf("layer %s is none of the pod's", digest)
	}
	if d.layers.Has(digest) {
		_, err := io.Copy(io.Discard, r)
		return err
	}
	return d.layers.Import(ctx, digest, r)
}

// sparing is a file that leaves some space of its file system to others: how much a source has said that it would send binds
// nobody, and how much a pod has changed isn't known beforehand.
type sparing struct {
	file  *os.File
	spare int64
	left  int // bytes that may be written before it looks again
}

// lookAfter is how much may be written unseen, in bytes.
const lookAfter = 8 << 20

func (s *sparing) Write(p []byte) (int, error) {
	if s.left -= len(p); s.left < 0 {
		var st unix.Statfs_t
		if err := unix.Fstatfs(int(s.file.Fd()), &st); err != nil {
			return 0, fmt.Errorf("asking for free space: %w", err)
		}
		if free := int64(st.Bavail) * st.Bsize; free < s.spare {
			return 0, fmt.Errorf("%d MiB are left for %s, and %d stay free for others", free>>20, s.file.Name(), s.spare>>20)
		}
		s.left = lookAfter
	}
	return s.file.Write(p)
}

// Release implements [migrate.Destination].
func (d destination) Release(ctx context.Context, p migrate.Plan) error {
	err := d.release(ctx, p.Pod, func() { d.deliverUnread(p) })
	if errors.Is(err, route.ErrNoPod) { // the host was rebooted since, or the pod has left: nothing is held
		return nil
	}
	if err != nil {
		return err
	}
	if err := d.pagers.begin(ctx, p.Pod.UID); errors.Is(err, fill.ErrLost) {
		return fmt.Errorf("%w: %w", migrate.ErrBereft, err)
	} else if err != nil {
		return err
	}
	d.pagers.look() // now: should the pager be lost, the pod must not run on until the mesh has recorded its move
	d.later(func(ctx context.Context) { d.bringArguments(ctx, p.Pod) })
	select {
	case <-time.After(fill.WorkOff): // its limits, its files and the end of its copy at the source don't matter so soon
	case <-ctx.Done():
		return ctx.Err()
	}
	d.settle(ctx, p.Pod)
	return d.keep(p.Pod)
}

// keep makes the files that came with a pod as durable as they were where it came from, before the copy there is destroyed.
func (d destination) keep(p state.Pod) error {
	trees, err := d.trees(p)
	if err != nil {
		return err
	}
	return syncTrees(trees)
}

// Discard implements [migrate.Destination].
func (d destination) Discard(ctx context.Context, p migrate.Plan) error {
	if err := d.Cancel(ctx, p); err != nil {
		return err
	}
	d.awaitCallBack(ctx, p)
	if err := d.removePod(ctx, p.Pod, true); err != nil {
		return err
	}
	if err := d.forgetPages(ctx, p); err != nil {
		return err
	}
	return os.RemoveAll(d.moveDir(p.ID))
}

// Destroy implements [migrate.Destination].
func (d destination) Destroy(ctx context.Context, p migrate.Plan) error {
	if err := d.ahead.cancel(ctx, p.ID); err != nil {
		return err
	}
	r, err := openRestore(d.moveDir(p.ID))
	if err != nil {
		return err
	}
	if err := d.killFenced(p, r); err != nil {
		return err
	}
	if err := r.destroy(ctx); err != nil {
		return err
	}
	if err := d.removePod(ctx, p.Pod, true); err != nil {
		return err
	}
	if err := d.forgetPages(ctx, p); err != nil {
		return err
	}
	return os.RemoveAll(d.moveDir(p.ID))
}

// Forget implements [migrate.Destination]. The pages go when the pod has all of them.
func (d destination) Forget(_ context.Context, p migrate.Plan) error {
	d.pagers.look()
	return errors.Join(d.stores.close(p.ID), os.RemoveAll(d.moveDir(p.ID)))
}
