package volumes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes/oci"
)

// An InUseError reports an image that pods are using.
type InUseError struct {
	Image string
	Roots []string // UIDs of the overlays, as passed to Prepare
}

func (e *InUseError) Error() string { return fmt.Sprintf("image %s is used by %v", e.Image, e.Roots) }

// Is matches ErrInUse.
func (e *InUseError) Is(target error) bool { return target == ErrInUse }

// Remove removes a name from an image and deletes the layers that no other image or pod needs. It returns their compressed
// size. It refuses to remove the last name of an image that pods are using, and returns *[InUseError].
func (s *Store) Remove(name string) (freed int64, err error) {
	image, err := s.Image(name)
	if err != nil {
		return 0, err
	}
	parsed, err := oci.ParseName(image.Name)
	if err != nil {
		return 0, err
	}
	var old trash
	defer func() { _ = old.empty() }() // leftovers are deleted when the store is next opened
	err = s.locked(func() error {
		if err := s.checkUnused(image); err != nil {
			return err
		}
		if err := os.Remove(s.imagePath(parsed)); errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("image %s: %w", image.Name, ErrNotFound)
		} else if err != nil {
			return fmt.Errorf("removing image %s: %w", image.Name, err)
		}
		// Sync first, so that a power loss can't bring the image back without its layers.
		if err := durable.SyncDir(filepath.Join(s.dir, "images")); err != nil {
			return fmt.Errorf("removing image %s: %w", image.Name, err)
		}
		freed, err = s.drop(image.Layers, &old)
		return err
	})
	return freed, err
}

// checkUnused refuses an image that pods are using and that has no other name.
func (s *Store) checkUnused(image Image) error {
	images, err := s.Images()
	if err != nil {
		return err
	}
	for _, other := range images {
		if other.Name != image.Name && slices.Equal(other.Layers, image.Layers) {
			return nil
		}
	}
	roots, err := s.roots()
	if err != nil {
		return err
	}
	var using []string
	for root, lowers := range roots {
		if slices.Equal(lowers, image.Layers) {
			using = append(using, root)
		}
	}
	if len(using) == 0 {
		return nil
	}
	slices.Sort(using)
	return &InUseError{Image: image.Name, Roots: using}
}

// roots returns the layers of each overlay.
func (s *Store) roots() (map[string][]state.Digest, error) {
	dirs, err := os.ReadDir(s.Roots())
	if err != nil {
		return nil, err
	}
	roots := map[string][]state.Digest{}
	for _, dir := range dirs {
		lowers, err := s.readLowers(dir.Name())
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		roots[dir.Name()] = lowers
	}
	return roots, nil
}
