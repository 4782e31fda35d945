package volumes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/drover-mesh/drover/state"
)

// Mend repairs a damaged layer. It uses the local compressed copy if that is intact, and otherwise tries others. If no intact
// copy exists, the layer is removed unless an image or overlay needs it. The unpacked files can't be replaced while pods run on
// the layer; if they are damaged, Mend returns ErrInUse. After any other error the layer is unchanged.
func (s *Store) Mend(ctx context.Context, layer state.Digest, others []Exporter) error {
	own := func(context.Context, state.Digest) (io.ReadCloser, error) { return os.Open(s.blobPath(layer)) }
	var errs []error
	for _, export := range append([]Exporter{own}, others...) {
		err := s.renew(ctx, layer, export)
		if err == nil || ctx.Err() != nil || errors.Is(err, ErrFull) || errors.Is(err, ErrInUse) {
			return err
		}
		errs = append(errs, err)
	}
	errs = append(errs, s.dropUnneeded([]state.Digest{layer}))
	if !s.Has(layer) {
		return nil
	}
	return fmt.Errorf("repairing layer %s: no node has an intact copy: %w", layer.Short(), errors.Join(errs...))
}

// renew replaces a layer with the copy from export.
func (s *Store) renew(ctx context.Context, layer state.Digest, export Exporter) error {
	blob, err := export(ctx, layer)
	if err != nil {
		return err
	}
	defer blob.Close()
	tmp, err := s.newScratch()
	if err != nil {
		return err
	}
	defer tmp.remove() //nolint:errcheck // as in importLayer
	err = s.receivePacked(ctx, tmp, layer, &input{ctx: ctx, r: blob})
	if err == nil {
		err = SyncFS(tmp.path)
	}
	if err != nil {
		return explainFull(err, s.dir)
	}
	running := false
	err = s.locked(func() error {
		if running, err = s.mounted(layer); err != nil {
			return err
		}
		if !running {
			// Swap atomically, so that a power loss leaves the old or the new layer.
			if err := swap(tmp.layer(), s.layerPath(layer)); err != nil {
				return err
			}
		}
		return s.publishBlob(tmp, layer)
	})
	if err != nil || !running {
		return err
	}
	if _, err := s.Verify(ctx, layer); err != nil {
		return fmt.Errorf("%w: %w", ErrInUse, err)
	}
	return nil
}

// mounted reports whether a mounted overlay uses the layer.
func (s *Store) mounted(layer state.Digest) (bool, error) {
	roots, err := s.roots()
	if err != nil {
		return false, err
	}
	for uid, lowers := range roots {
		if !slices.Contains(lowers, layer) {
			continue
		}
		dir, err := s.podPath(uid)
		if err != nil {
			return false, err
		}
		if mounts, err := mountsBelow(rootIn(dir).Path); err != nil || len(mounts) > 0 {
			return true, err
		}
	}
	return false, nil
}
