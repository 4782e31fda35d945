package volumes

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/drover-mesh/drover/state"
)

// An Unused is a layer that nothing needs.
type Unused struct {
	Layer state.Digest
	Since time.Time // when it was last requested
}

// lately is how long a layer counts as used after it was requested. A move or a pull requests a layer before any overlay or
// image refers to it.
const lately = 2 * time.Hour

// Unused lists the layers that are not needed and were not requested recently.
func (s *Store) Unused() (all []Unused, err error) {
	err = s.locked(func() error {
		layers, err := s.Layers()
		if err != nil {
			return err
		}
		needed, err := s.needed()
		if err != nil {
			return err
		}
		for _, layer := range layers {
			blob, err := os.Stat(s.blobPath(layer))
			if err != nil {
				return err
			}
			if !needed[layer] && time.Since(blob.ModTime()) > lately {
				all = append(all, Unused{layer, blob.ModTime()})
			}
		}
		return nil
	})
	return all, err
}

// RemoveUnused removes a layer that Unused returned, unless it has been requested since.
func (s *Store) RemoveUnused(u Unused) error {
	var old trash
	err := s.locked(func() error {
		blob, err := os.Stat(s.blobPath(u.Layer))
		if err != nil || !blob.ModTime().Equal(u.Since) {
			return nil //nolint:nilerr // it is gone
		}
		_, err = s.drop([]state.Digest{u.Layer}, &old)
		return err
	})
	return errors.Join(err, old.empty())
}

// Usage returns a layer's disk usage in bytes: the compressed blob plus the unpacked files.
func (s *Store) Usage(ctx context.Context, layer state.Digest) (int64, error) {
	packed, err := s.Size(layer)
	if err != nil {
		return 0, err
	}
	files, err := Scan(ctx, s.layerPath(layer))
	return packed + files.Bytes(), err
}
