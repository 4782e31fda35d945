package drilllab

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/volumes/oci"
	"github.com/drover-mesh/drover/volumes/registry"
)

// image is where one of a subject's images comes from.
type image struct {
	reference string
	archive   string // "" if it must be pulled
}

// labName is a plain name, because a loaded image cannot be named by a digest.
func (i image) labName() string { return fmt.Sprintf("drill:%.6x", sha256.Sum256([]byte(i.reference))) }

// LoadImages gives every site the subject's images, so that any can take it over.
func (m *Mesh) LoadImages(ctx context.Context, s Subject, progress func(string)) error {
	for _, i := range s.images {
		if err := m.loadImage(ctx, i, progress); err != nil {
			return api.Errorf(api.FailedPrecondition, "getting the image "+i.reference, "%w", err).
				WithCure(fmt.Sprintf("pass an archive from docker save or podman save with --image %s=FILE", i.reference))
		}
	}
	return nil
}

func (m *Mesh) loadImage(ctx context.Context, i image, progress func(string)) (err error) {
	var archive *os.File
	if i.archive != "" {
		archive, err = os.Open(i.archive)
	} else {
		archive, err = os.CreateTemp(m.Dir(), "image") // removed with the lab
	}
	if err != nil {
		return err
	}
	defer archive.Close()
	if i.archive == "" {
		progress("pulling " + i.reference)
		if err := pull(ctx, i.reference, archive); err != nil {
			return err
		}
	}
	var loading errgroup.Group
	for _, site := range m.Sites() {
		loading.Go(func() error {
			_, err := m.Client(site.Name).LoadImage(ctx, api.LoadImage{Name: i.labName(), Node: site.Name}, io.NewSectionReader(archive, 0, math.MaxInt64))
			return err
		})
	}
	return loading.Wait()
}

// pull writes an image from its registry in the format of docker save.
func pull(ctx context.Context, reference string, w io.Writer) error {
	name, err := oci.ParseName(reference)
	if err != nil {
		return err
	}
	credentials, err := registry.FindCredentials(name, "")
	if err != nil {
		return err
	}
	remote, err := registry.Open(ctx, name, registry.Options{Credentials: credentials})
	if err != nil {
		return err
	}
	defer remote.Close()
	found, err := remote.Image(ctx, oci.Host())
	if err != nil {
		return err
	}
	return save(ctx, found, tar.NewWriter(w))
}

func save(ctx context.Context, image *oci.Image, archive *tar.Writer) error {
	add := func(name string, size int64, content io.Reader) error {
		err := archive.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600})
		if err == nil {
			_, err = io.Copy(archive, content)
		}
		return err
	}
	manifest := [1]struct {
		Config string
		Layers []string
	}{{Config: "config.json"}}
	for i, layer := range image.Layers {
		name := fmt.Sprint("layer-", i)
		content, err := layer.Open(ctx)
		if err != nil {
			return err
		}
		if err := errors.Join(add(name, layer.Size, content), content.Close()); err != nil {
			return err
		}
		manifest[0].Layers = append(manifest[0].Layers, name)
	}
	encoded, err := json.Marshal(manifest)
	if err != nil {
		return err
	}
	for name, content := range map[string][]byte{manifest[0].Config: image.Document, "manifest.json": encoded} {
		if err := add(name, int64(len(content)), bytes.NewReader(content)); err != nil {
			return err
		}
	}
	return archive.Close()
}
