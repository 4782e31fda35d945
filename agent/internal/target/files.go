package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/filesync"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// ImportLayer implements [migrate.Destination].
func (tr *Target) ImportLayer(ctx context.Context, p migrate.Plan, digest state.Digest, r io.Reader) error {
	if !slices.Contains(p.Pod.Layers(), digest) {
		return fmt.Errorf("layer %s is none of the pod's", digest)
	}
	if tr.Layers.Has(digest) {
		_, err := io.Copy(io.Discard, r)
		return err
	}
	return tr.Layers.Import(ctx, digest, r)
}

// Files implements [migrate.Destination]. A description is compressed with zstd too: for each tree a section and what package volumes
// writes, and an end.
func (tr *Target) Files(ctx context.Context, p migrate.Plan) (func(io.Writer) error, error) {
	trees, err := tr.Driver.MakeDirs(p.Pod)
	if err != nil {
		return nil, err
	}
	if err := tr.seed(ctx, p.Pod, trees); err != nil {
		return nil, fmt.Errorf("taking the files that are here of the pod: %w", err)
	}
	all := map[string]volumes.Manifest{}
	if !p.Chunks { // an older source would misread it. Without it all crosses
		trees = nil
	}
	for _, t := range trees {
		if all[t.Name], err = volumes.Describe(ctx, t.Path); err != nil {
			return nil, err
		}
	}
	return func(w io.Writer) error { return filesync.WriteDescription(w, all) }, nil
}

// seed makes of a pod's trees, which comes, what is nearest to what they are at its node: those of its standby, else those that it left here.
func (tr *Target) seed(ctx context.Context, p state.Pod, trees []driver.Dir) error {
	has, err := tr.Replicas.Has(p.UID)
	if err != nil {
		return err
	}
	if has {
		return errors.Join(tr.Cache.Remove(p.UID), tr.Replicas.CopyTo(ctx, p, trees)) // in this order there is room
	}
	return tr.Cache.Restore(ctx, p.UID, trees)
}

// ApplyUpper implements [migrate.Destination].
func (tr *Target) ApplyUpper(ctx context.Context, p migrate.Plan, r io.Reader) error {
	written, err := tr.FileSync.ApplyWithinLimit(ctx, p.Pod, r)
	if err != nil {
		return err
	}
	if first := tr.Restorer.StartEarly(ctx, p); !first || p.Terms.FilesLast || written < manyBytes {
		return nil
	}
	return tr.FileSync.Sync(p.Pod) // now, or what the pod syncs when it runs here would wait for all of it
}

// manyBytes take a slow disk so long to write that clients would notice.
const manyBytes = 8 << 20
