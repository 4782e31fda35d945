package images

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
	"github.com/drover-mesh/drover/volumes/oci"
)

// layersAtOnce is how many layers are fetched from other nodes at a time. More would compete for the disk.
const layersAtOnce = 3

// EnsureLayers fetches the exact layers that a pod was created with, even if its image tags have changed since. It asks other
// nodes, nearest first, and then the images' registries.
func (f *Fetcher) EnsureLayers(ctx context.Context, p state.Pod) error {
	for _, c := range p.Containers {
		if err := f.ensureLayers(ctx, p.Manifest, c); err != nil {
			return fmt.Errorf("getting image %s of container %s: %w", c.Image, c.Name, err)
		}
	}
	return nil
}

func (f *Fetcher) ensureLayers(ctx context.Context, manifest []byte, c state.Container) error {
	missing := f.CopyLayers(ctx, c.Layers)
	if missing == nil || ctx.Err() != nil || errors.Is(missing, volumes.ErrFull) {
		return missing
	}
	// No node has the layers. Pull the image again, although its tag may now point to other layers.
	if err := f.pullLayers(ctx, manifest, c.Image); err != nil {
		return fmt.Errorf("%w; %w", missing, err)
	}
	for _, layer := range c.Layers {
		if here, err := f.Store.Use(layer); err != nil || !here {
			return fmt.Errorf("%w; the registry now has a different image under that name", errors.Join(missing, err))
		}
	}
	return nil
}

func (f *Fetcher) pullLayers(ctx context.Context, manifest []byte, image string) error {
	name, err := oci.ParseName(image)
	if err != nil {
		return err
	}
	done, err := f.Lock(ctx, name.String())
	if err != nil {
		return err
	}
	defer done()
	_, err = f.Pull(ctx, "getting image "+image, PullRequest{Name: name, pod: manifest, unnamed: true})
	return err
}

// CopyLayers fetches missing layers from other nodes. Several workers run in parallel, and each prefers a different one of the
// nearest nodes. Their bandwidth adds up, and a slow node sends fewer layers.
func (f *Fetcher) CopyLayers(ctx context.Context, layers []state.Digest) error {
	missing, err := f.missing(layers)
	if err != nil || len(missing) == 0 {
		return err
	}
	todo := make(chan state.Digest, len(missing))
	for _, layer := range missing {
		todo <- layer
	}
	close(todo)
	nodes := f.Peers.Nodes()
	workers, ctx := errgroup.WithContext(ctx)
	for worker := range min(layersAtOnce, len(missing)) {
		from := slices.Clone(nodes)
		if worker < len(from) {
			from[0], from[worker] = from[worker], from[0]
		}
		workers.Go(func() error {
			for layer := range todo {
				if err := f.layer(ctx, layer, from); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return workers.Wait()
}

// missing returns the layers that are not in the store, without duplicates.
func (f *Fetcher) missing(layers []state.Digest) (missing []state.Digest, err error) {
	for _, layer := range layers {
		here, err := f.Store.Use(layer)
		if err != nil {
			return nil, err
		}
		if !here && !slices.Contains(missing, layer) {
			missing = append(missing, layer)
		}
	}
	return missing, nil
}

// layer fetches a layer from the first of the given nodes that sends all of it.
func (f *Fetcher) layer(ctx context.Context, layer state.Digest, from []string) error {
	var tried []string
	for _, node := range from {
		err := f.layerFrom(ctx, node, layer)
		if err == nil || ctx.Err() != nil || errors.Is(err, volumes.ErrFull) {
			return err
		}
		tried = append(tried, err.Error())
	}
	return fmt.Errorf("no node has layer %s (%s)", layer.Short(), strings.Join(tried, "; "))
}

func (f *Fetcher) layerFrom(ctx context.Context, node string, layer state.Digest) error {
	blob, err := f.Peers.Exporter(node)(ctx, layer)
	if err != nil {
		return err
	}
	defer blob.Close()
	return f.Store.Import(ctx, layer, blob)
}
