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
)

// EnsureLayers makes the layers that a pod stands on be on this node: those, whatever the names of its images stand for by
// now. Other nodes are asked for them, the nearest first, then the images' registries.
func (f *Fetcher) EnsureLayers(ctx context.Context, p state.Pod) error {
	for _, c := range p.Containers {
		if err := f.ensureLayers(ctx, c); err != nil {
			return fmt.Errorf("getting image %s of container %s: %w", c.Image, c.Name, err)
		}
	}
	return nil
}

func (f *Fetcher) ensureLayers(ctx context.Context, c state.Container) error {
	missing := f.CopyLayers(ctx, c.Layers)
	if missing == nil || ctx.Err() != nil || errors.Is(missing, volumes.ErrFull) {
		return missing
	}
	// Nobody has it, so somebody has to get the image once more, and it may be another one by now.
	if _, err := f.Ensure(ctx, c.Image, pullAlways, nil); err != nil {
		return fmt.Errorf("%w; %w", missing, err)
	}
	for _, layer := range c.Layers {
		if here, err := f.Store.Use(layer); err != nil || !here {
			return fmt.Errorf("%w; its registry has another image of that name", errors.Join(missing, err))
		}
	}
	return nil
}

// layersAtOnce is how many layers are fetched from other nodes at a time. More would compete for the disk.
const layersAtOnce = 3

// CopyLayers makes layers be here that other nodes have. They come side by side in lanes, each of which asks another of the nearest nodes
// first: so their links add up, and a slow one gets fewer layers to send.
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
	lanes, ctx := errgroup.WithContext(ctx)
	for lane := range min(layersAtOnce, len(missing)) {
		from := slices.Clone(nodes)
		if lane < len(from) {
			from[0], from[lane] = from[lane], from[0]
		}
		lanes.Go(func() error {
			for layer := range todo {
				if err := f.layer(ctx, layer, from); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return lanes.Wait()
}

// missing are those of some layers that are not here, each once.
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

// layer gets a layer from the first of some nodes that sends it whole.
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
