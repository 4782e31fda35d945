package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// ImportLayer implements [migrate.Destination].
func (tr *Target) ImportLayer(ctx context.Context, p migrate.Plan, digest state.Digest, r io.Reader) error {
	if !slices.Contains(p.Pod.Layers(), digest) {
		return fmt.Errorf("layer %s does not belong to the pod", digest)
	}
	if tr.Layers.Has(digest) {
		_, err := io.Copy(io.Discard, r)
		return err
	}
	return tr.Layers.Import(ctx, digest, r)
}

// Files implements [migrate.Destination]. The description is compressed with zstd. It has one section for each directory, with
// the manifest from package volumes, and an end marker.
func (tr *Target) Files(ctx context.Context, p migrate.Plan) (func(io.Writer) error, error) {
	dirs, err := tr.Driver.MakeDirs(p.Pod)
	if err != nil {
		return nil, err
	}
	if err := tr.seed(ctx, p.Pod, dirs); err != nil {
		return nil, fmt.Errorf("reusing this node's copy of the pod's files: %w", err)
	}
	all := map[string]volumes.Manifest{}
	if !p.Chunks { // an older source would misread the description; without one it sends everything
		dirs = nil
	}
	for _, dir := range dirs {
		if all[dir.Name], err = volumes.Describe(ctx, dir.Path); err != nil {
			return nil, err
		}
	}
	return func(w io.Writer) error { return filesync.WriteDescription(w, all) }, nil
}

// seed fills an incoming pod's directories with the closest copy that this node has: the pod's standby, or else the files that
// were cached when the pod left.
func (tr *Target) seed(ctx context.Context, p state.Pod, dirs []driver.Dir) error {
	has, err := tr.Replicas.Has(p.UID)
	if err != nil {
		return err
	}
	if has {
		return errors.Join(tr.Cache.Remove(p.UID), tr.Replicas.CopyTo(ctx, p, dirs)) // remove first, to free space
	}
	return tr.Cache.Restore(ctx, p.UID, dirs)
}

// ApplyUpper implements [migrate.Destination].
func (tr *Target) ApplyUpper(ctx context.Context, p migrate.Plan, r io.Reader) error {
	written, err := tr.FileSync.ApplyWithinLimit(ctx, p.Pod, r)
	if err != nil || p.Replaces() {
		return err
	}
	if first := tr.Restorer.StartEarly(ctx, p); !first || p.Terms.FilesLast || written < syncThreshold {
		return nil
	}
	return tr.FileSync.Sync(p.Pod) // otherwise the pod's first fsync here would wait for all of it
}

// syncThreshold is how many bytes take a slow disk so long to write that clients would notice.
const syncThreshold = 8 << 20
