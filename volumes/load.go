package volumes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes/oci"
)

// LoadOptions select and name the images that Load imports.
type LoadOptions struct {
	Name     string // name of the single image to load; "": all images, with the names in the file
	Platform string // platform to choose from a multi-platform image; "": this machine's
}

// Load imports a tar, which may be compressed with gzip or zstd. The tar is an OCI layout, the output of "docker save", or the
// root file system of one image. Load reads r to its end. Existing images lose their names to the new ones. On an error nothing
// has changed.
func (s *Store) Load(ctx context.Context, o LoadOptions, r io.Reader) ([]Image, error) {
	images, err := s.load(ctx, o, r)
	if err != nil {
		return nil, explainFull(err, s.dir)
	}
	return images, nil
}

func (s *Store) load(ctx context.Context, o LoadOptions, r io.Reader) ([]Image, error) {
	var name *oci.Name
	if o.Name != "" {
		parsed, err := newName(o.Name)
		if err != nil {
			return nil, err
		}
		name = &parsed
	}
	platform, err := oci.ParsePlatform(o.Platform)
	if err != nil {
		return nil, err
	}
	tmp, err := s.newScratch()
	if err != nil {
		return nil, err
	}
	defer tmp.remove() //nolint:errcheck // as in importLayer
	in := &input{ctx: ctx, r: r, space: s.checkSpace}
	digest, err := s.repack(ctx, tmp, in, rootTar)
	if err != nil {
		return nil, in.because(err)
	}
	content, err := os.OpenRoot(tmp.layer())
	if err != nil {
		return nil, err
	}
	defer content.Close()
	if oci.Holds(content.FS()) {
		if err := os.Remove(tmp.blob()); err != nil {
			return nil, err
		}
		images, err := oci.Open(ctx, content.FS(), name, platform)
		if err != nil {
			return nil, err
		}
		return s.addAll(ctx, images)
	}
	if name == nil {
		return nil, fmt.Errorf("%w: it is a root file system, not an archive of images: give a name", oci.ErrUnnamed)
	}
	now := time.Now()
	image := Image{Digest: digest, Layers: []state.Digest{digest}, Platform: platform.String(), Created: now, Tagged: now}
	err = s.publish(tmp, digest, func() error {
		var err error
		image, err = s.tag(*name, image)
		return err
	})
	return []Image{image}, err
}

// addAll adds images and caches no layers on failure, since a retry can read them from the file again.
func (s *Store) addAll(ctx context.Context, images []*oci.Image) ([]Image, error) {
	added, err := s.Add(ctx, images, nil)
	if err == nil {
		return added, nil
	}
	var layers []state.Digest
	for _, image := range images {
		layers = append(layers, image.Config.Layers...)
	}
	return nil, errors.Join(err, s.dropUnneeded(distinct(layers)))
}
