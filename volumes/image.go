package volumes

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes/oci"
)

// An Image is a named list of layers with the configuration for running them.
type Image struct {
	Name     string          `json:"name"`               // in Docker's short form: "redis:7", "ghcr.io/a/b:1"
	Digest   state.Digest    `json:"digest"`             // of Document; of its only layer if it has none
	Manifest state.Digest    `json:"manifest,omitempty"` // digest that its name resolved to in the registry or layout
	Layers   []state.Digest  `json:"layers"`             // the lowest first; digests of the uncompressed tars
	Config   json.RawMessage `json:"config,omitempty"`   // the "config" object of Document; nil if it has none
	Document []byte          `json:"document,omitempty"` // the OCI image configuration, verbatim; nil for a root file system's tar
	Platform string          `json:"platform"`           // for example "linux/amd64"
	Size     int64           `json:"size"`               // compressed size of the layers, as sent to a node that lacks them
	Created  time.Time       `json:"created"`            // build time from its configuration, else load time
	Tagged   time.Time       `json:"tagged"`             // when it was tagged, possibly on another node
}

func (s *Store) imagePath(name oci.Name) string {
	key := name.String()
	if strings.Contains(name.Registry, "_") {
		key = "/" + key // earlier releases spelled these names so, and their records must still be found
	}
	sum := sha256.Sum256([]byte(key)) // an image name can be too long for a file name
	return filepath.Join(s.dir, "images", hex.EncodeToString(sum[:])+".json")
}

// Image returns the image with that name, or ErrNotFound. A name with a digest matches any image of that repository with that
// manifest digest.
func (s *Store) Image(name string) (Image, error) {
	parsed, err := oci.ParseName(name)
	if err != nil {
		return Image{}, err
	}
	image, err := s.readImage(s.imagePath(parsed))
	if !errors.Is(err, fs.ErrNotExist) {
		return image, err
	}
	if parsed.Digest != "" {
		return s.byManifest(parsed)
	}
	return Image{}, fmt.Errorf("image %s: %w", parsed.Familiar(), ErrNotFound)
}

func (s *Store) readImage(path string) (Image, error) {
	content, err := bounded.ReadRecord(path)
	if err != nil {
		return Image{}, fmt.Errorf("reading an image's record: %w", err)
	}
	var image Image
	if err := json.Unmarshal(content, &image); err != nil {
		return Image{}, fmt.Errorf("%s: %w: %w", path, ErrCorrupt, err)
	}
	image.Name = strings.TrimPrefix(image.Name, "/") // see imagePath
	return image, nil
}

// byManifest finds an image by its repository and manifest digest, whatever its tag.
func (s *Store) byManifest(name oci.Name) (Image, error) {
	images, err := s.Images()
	if err != nil {
		return Image{}, err
	}
	for _, image := range images {
		has, err := oci.ParseName(image.Name)
		if err == nil && image.Manifest == name.Digest && has.Registry == name.Registry && has.Repository == name.Repository {
			return image, nil
		}
	}
	return Image{}, fmt.Errorf("image %s: %w", name.Familiar(), ErrNotFound)
}

// Find returns the image with the given name, or all names of the image whose digest has the given prefix. It returns
// ErrNotFound if there is none, and ErrAmbiguous if the prefix matches several images.
func (s *Store) Find(what string) ([]Image, error) {
	image, nameErr := s.Image(what)
	if nameErr == nil {
		return []Image{image}, nil
	}
	digits := strings.TrimPrefix(what, "sha256:")
	if len(digits) < 4 || strings.Trim(digits, "0123456789abcdef") != "" {
		return nil, nameErr
	}
	images, err := s.Images()
	if err != nil {
		return nil, err
	}
	images = slices.DeleteFunc(images, func(i Image) bool { return !strings.HasPrefix(hexOf(i.Digest), digits) })
	if len(images) == 0 {
		return nil, fmt.Errorf("image %s: %w", what, ErrNotFound)
	}
	for _, i := range images {
		if i.Digest != images[0].Digest {
			return nil, fmt.Errorf("%s: %w: %s and %s", what, ErrAmbiguous, images[0].Name, i.Name)
		}
	}
	return images, nil
}

// Images returns all images, sorted by name.
func (s *Store) Images() ([]Image, error) {
	files, err := os.ReadDir(filepath.Join(s.dir, "images"))
	if err != nil {
		return nil, fmt.Errorf("listing images: %w", err)
	}
	images := make([]Image, 0, len(files))
	for _, file := range files {
		if filepath.Ext(file.Name()) != ".json" {
			continue // a temporary file that is not renamed yet
		}
		image, err := s.readImage(filepath.Join(s.dir, "images", file.Name()))
		if errors.Is(err, fs.ErrNotExist) {
			continue // removed meanwhile
		}
		if err != nil {
			return nil, err
		}
		images = append(images, image)
	}
	slices.SortFunc(images, func(a, b Image) int { return strings.Compare(a.Name, b.Name) })
	return images, nil
}

// newName parses a name that a user gives to an image. It refuses names with a digest.
func newName(s string) (oci.Name, error) {
	name, err := oci.ParseName(s)
	if err == nil && name.Digest != "" {
		err = fmt.Errorf("image name %s is %w: take a tag: a digest is computed, not given", shorten(s), oci.ErrName)
	}
	return name, err
}

// Tag adds a name to an image. If another image has that name, it loses it.
func (s *Store) Tag(image Image, name string) (Image, error) {
	parsed, err := newName(name)
	if err != nil {
		return Image{}, err
	}
	image.Tagged = time.Now()
	err = s.locked(func() error {
		var err error
		image, err = s.tag(parsed, image)
		return err
	})
	if err != nil {
		return Image{}, fmt.Errorf("naming image %s: %w", parsed.Familiar(), explainFull(err, s.dir))
	}
	return image, nil
}

// tag records an image under a name. All its layers must be in the store.
func (s *Store) tag(name oci.Name, image Image) (Image, error) {
	image.Name, image.Size = name.Familiar(), 0
	image.Created, image.Tagged = image.Created.UTC().Truncate(time.Second), image.Tagged.UTC().Truncate(time.Millisecond)
	for _, layer := range distinct(image.Layers) {
		size, err := s.Size(layer)
		if err != nil {
			return Image{}, err
		}
		image.Size += size
	}
	content, err := json.Marshal(image)
	if err != nil {
		return Image{}, err
	}
	return image, durable.WriteFile(s.imagePath(name), content, 0o600)
}

// distinct removes duplicate layers and preserves the order.
func distinct(layers []state.Digest) []state.Digest {
	var out []state.Digest
	for _, l := range layers {
		if !slices.Contains(out, l) {
			out = append(out, l)
		}
	}
	return out
}
