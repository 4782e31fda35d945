package volumes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state"
)

// keepUnused is how long an unused layer stays cached. It may belong to an image that is still being pulled, or to a pod that
// will move back.
const keepUnused = 24 * time.Hour

// drop moves the unneeded ones among layers to the trash and returns their compressed size. The caller must hold the lock.
func (s *Store) drop(layers []state.Digest, into *trash) (freed int64, err error) {
	if len(layers) == 0 {
		return 0, nil
	}
	needed, err := s.needed()
	if err != nil {
		return 0, err
	}
	for _, layer := range layers {
		if needed[layer] {
			continue
		}
		if blob, err := os.Stat(s.blobPath(layer)); err == nil {
			freed += blob.Size()
		}
		// Remove the blob first: without it the layer counts as absent, even after a crash.
		for _, path := range []string{s.blobPath(layer), s.notesPath(layer), s.layerPath(layer)} {
			if err := s.throw(path, into); err != nil {
				return freed, fmt.Errorf("removing layer %s: %w", layer.Short(), err)
			}
		}
	}
	if len(*into) == 0 {
		return 0, nil
	}
	// Some file systems reuse a deleted file's blocks before they record the deletion. Without a sync, a power loss could bring
	// the file back with another file's content.
	return freed, s.syncLayers()
}

// dropUnneeded deletes the unneeded ones among layers.
func (s *Store) dropUnneeded(layers []state.Digest) error {
	var old trash
	err := s.locked(func() error {
		_, err := s.drop(layers, &old)
		return err
	})
	return errors.Join(err, old.empty())
}

// needed returns the layers that an image, an overlay or a user outside the store needs.
func (s *Store) needed() (map[state.Digest]bool, error) {
	images, err := s.Images()
	if err != nil {
		return nil, err
	}
	roots, err := s.roots()
	if err != nil {
		return nil, err
	}
	others, err := s.needs()
	if err != nil {
		return nil, err
	}
	needed := set(others)
	for _, image := range images {
		for _, layer := range image.Layers {
			needed[layer] = true
		}
	}
	for _, lowers := range roots {
		for _, layer := range lowers {
			needed[layer] = true
		}
	}
	return needed, nil
}

// collect deletes layers that have been unused for a while, and incomplete layers left by a crash.
func (s *Store) collect() error {
	var old trash
	err := s.locked(func() error {
		var stale []state.Digest
		for _, sub := range []string{"blobs/sha256", "layers/sha256"} {
			entries, err := os.ReadDir(filepath.Join(s.dir, sub))
			if err != nil {
				return err
			}
			for _, e := range entries {
				layer := state.Digest("sha256:" + strings.TrimSuffix(e.Name(), ".tar.zst"))
				if layer.Validate() == nil && s.isStale(layer) {
					stale = append(stale, layer)
				}
			}
		}
		_, err := s.drop(distinct(stale), &old)
		return err
	})
	if err = errors.Join(err, old.empty()); err != nil {
		return fmt.Errorf("collecting unused layers: %w", err)
	}
	return nil
}

// isStale reports whether a layer is incomplete or was not used recently.
func (s *Store) isStale(layer state.Digest) bool {
	blob, err := os.Stat(s.blobPath(layer))
	return err != nil || !s.Has(layer) || time.Since(blob.ModTime()) > s.keep
}

// Use reports whether the store has a layer. If so, it marks the layer as recently used, so that it is not collected before the
// caller mounts it.
func (s *Store) Use(layer state.Digest) (bool, error) {
	has := false
	err := s.locked(func() error {
		if has = s.Has(layer); !has {
			return nil
		}
		now := time.Now()
		return os.Chtimes(s.blobPath(layer), now, now)
	})
	return has, err
}
