package migration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	rsyncPasses = "rsync"      // one while the pod writes, another when it has stopped
	filesLast   = "files-last" // drover, without anything sent before the freeze
)

// VolumeRivals are the names that VolumeOptions.Against may have.
func VolumeRivals() []string { return []string{rsyncPasses, filesLast} }

func checkVolumeRivals(names []string) error {
	for _, name := range names {
		if !slices.Contains(VolumeRivals(), name) {
			return api.Errorf(api.InvalidArgument, "", "--against %q is none of %s", name, strings.Join(VolumeRivals(), ", "))
		}
	}
	if slices.Contains(names, rsyncPasses) {
		return checkInstalled(rsyncPasses, "rsync")
	}
	return nil
}

// copies is where the target has what rsync copies.
func (b volumeBench) copies() string { return filepath.Join(b.dir, "copies") }

// compete takes the volume to the target by other means.
func (b volumeBench) compete(ctx context.Context, name string, p api.Pod, w writer) (VolumeRival, error) {
	if name == rsyncPasses {
		r, err := b.rsync(ctx, w)
		if err == nil {
			r.SameChanges, err = b.sameChanges(ctx, p, w)
		}
		return r, err
	}
	t, err := b.move(ctx, 0, p, w, way{source, target}, true)
	if err == nil && !t.TreesEqual {
		err = errors.New("files differ after the move")
	}
	return VolumeRival{Name: name, FinalMS: t.FrozenMS, Bytes: t.FrozenBytes}, err
}

// rsync copies the volume as one would by hand.
func (b volumeBench) rsync(ctx context.Context, w writer) (r VolumeRival, err error) {
	r.Name = rsyncPasses
	if err := freshDir(b.copies()); err != nil {
		return r, err
	}
	sent, err := b.carried(ctx, way{source, target})
	if err != nil {
		return r, err
	}
	pass := func() (float64, error) {
		begun := time.Now()
		err := b.rsyncPass(ctx)
		return api.Milliseconds(time.Since(begun)), err
	}
	if r.PresyncMS, err = pass(); err != nil {
		return r, err
	}
	if err := w.loading.want("rate 0", "ok"); err != nil {
		return r, err
	}
	if r.FinalMS, err = pass(); err != nil {
		return r, err
	}
	now, err := b.carried(ctx, way{source, target})
	r.Bytes = int64(now - sent)
	return r, err
}

func (b volumeBench) rsyncPass(ctx context.Context) error {
	at, err := b.lab.Site(target)
	if err != nil {
		return err
	}
	return b.sites().exec(ctx, source, "rsync", "-aHAXSz", "--delete", "--numeric-ids", benchVolumeDir+"/", fmt.Sprintf("rsync://%s/images/", at.Address))
}

// changeFor is for how long the pod writes what both have to bring over.
const changeFor = 10 * time.Second

// sameChanges has rsync and drover bring over the very same changes. The pod doesn't write, and rsync's copy is up to date.
func (b volumeBench) sameChanges(ctx context.Context, p api.Pod, w writer) (*SameChanges, error) {
	move := func(to string) error {
		const unpadded = 1 << 40 // a move with a bound sends no padding to find the speed of the path
		_, err := b.client.Migrate(ctx, p.Name, to, api.MoveOptions{Mode: b.Mode, Bandwidth: unpadded}, b.Screen)
		return err
	}
	for _, to := range []string{target, source} { // the files stay behind at the target
		if err := move(to); err != nil {
			return nil, err
		}
	}
	err := errors.Join(w.loading.want(fmt.Sprint("rate ", b.Writes), "ok"), task.Pause(ctx, changeFor), w.loading.want("rate 0", "ok"))
	var s SameChanges
	if err == nil {
		s.RsyncBytes, err = b.bothWays(ctx, func() error { return b.rsyncPass(ctx) })
	}
	if err == nil {
		s.DroverBytes, err = b.bothWays(ctx, func() error { return move(target) })
	}
	return &s, err
}

// bothWays is what the link carries to and fro while something is done, in bytes of IP packets.
func (b volumeBench) bothWays(ctx context.Context, do func() error) (int64, error) {
	carried := func() (int64, error) {
		there, err := b.carried(ctx, way{source, target})
		back, other := b.carried(ctx, way{target, source})
		return int64(there + back), errors.Join(err, other)
	}
	before, err := carried()
	if err == nil {
		err = do()
	}
	if err != nil {
		return 0, err
	}
	after, err := carried()
	return after - before, err
}

func freshDir(dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	return os.MkdirAll(dir, 0o755)
}
