package control

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/transfer/images"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/volumes"
	"github.com/drover-mesh/drover/volumes/oci"
	"github.com/drover-mesh/drover/volumes/registry"
)

// Images serves the API for images.
type Images struct {
	Node   *node.Node
	Images *images.Fetcher
	Layers *volumes.Store
	Quorum *quorum.Quorum
}

// LoadImage implements [api.Images].
func (h *Images) LoadImage(ctx context.Context, o api.LoadImage, r io.Reader) ([]api.Image, error) {
	what := strings.TrimSpace("loading image " + o.Name)
	loaded, err := h.Layers.Load(ctx, volumes.LoadOptions{Name: o.Name, Platform: o.Platform}, r)
	if err != nil {
		return nil, images.APIError(what, err)
	}
	return h.describeImages(loaded), h.Images.Publish(ctx, what, loaded...)
}

// ListImages implements [api.Images].
func (h *Images) ListImages(_ context.Context, _ string) ([]api.Image, error) {
	all, err := h.Layers.Images()
	if err != nil {
		return nil, err
	}
	return h.describeImages(all), nil
}

// InspectImage implements [api.Images].
func (h *Images) InspectImage(_ context.Context, name, _ string) (api.Image, error) {
	found, err := h.findImages("looking for image "+name, name)
	if err != nil {
		return api.Image{}, err
	}
	image := h.describeImage(found[0])
	image.Document = found[0].Document
	return image, nil
}

// TagImage implements [api.Images].
func (h *Images) TagImage(ctx context.Context, name, tag, _ string) (api.Image, error) {
	what := "tagging image " + name
	found, err := h.findImages(what, name)
	if err != nil {
		return api.Image{}, err
	}
	if _, err := h.Layers.Image(name); err == nil { // it is a name, and not an ID
		if found[0], err = h.Images.Current(ctx, what, found[0]); err != nil {
			return api.Image{}, err
		}
	}
	tagged, err := h.Layers.Tag(found[0], tag)
	if err != nil {
		return api.Image{}, images.APIError(what, err)
	}
	return h.describeImage(tagged), h.Images.Publish(ctx, what, tagged)
}

// RemoveImage implements [api.Images].
func (h *Images) RemoveImage(ctx context.Context, name, _ string) (api.RemovedImage, error) {
	what := "removing image " + name
	found, err := h.findImages(what, name)
	if err != nil {
		return api.RemovedImage{}, err
	}
	if len(found) > 1 {
		var names []string
		for _, i := range found {
			names = append(names, i.Name)
		}
		return api.RemovedImage{}, api.Errorf(api.FailedPrecondition, what, "it has several names: %s", strings.Join(names, ", ")).
			WithCure("remove it by each of its names")
	}
	freed, err := h.Layers.Remove(found[0].Name)
	var inUse *volumes.InUseError
	if errors.As(err, &inUse) {
		return api.RemovedImage{}, api.Errorf(api.FailedPrecondition, what, "it is used by %s", strings.Join(h.podsOf(inUse.Roots), ", ")).
			WithCure("remove that first: drover pod rm")
	}
	if err != nil {
		return api.RemovedImage{}, images.APIError(what, err)
	}
	h.Images.Forget(ctx, found[0].Name)
	return api.RemovedImage{Name: found[0].Name, Freed: freed}, nil
}

// podsOf returns the names of the pods that own the given root file systems.
func (h *Images) podsOf(roots []string) []string {
	var names []string
	for _, root := range roots {
		name := "root file system " + root
		for _, p := range h.Quorum.View().Pods() {
			if strings.HasPrefix(root, host.RootID(p.UID, "")) {
				name = "pod " + p.Name
			}
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// PullImage implements [api.Images].
func (h *Images) PullImage(ctx context.Context, o api.PullImage, progress func(api.LayerProgress)) (api.Image, error) {
	what := "pulling image " + o.Reference
	name, err := oci.ParseName(o.Reference)
	if err != nil {
		return api.Image{}, images.APIError(what, err)
	}
	done, err := h.Images.Lock(ctx, name.String())
	if err != nil {
		return api.Image{}, err
	}
	p := images.PullRequest{Name: name, Platform: o.Platform, Insecure: o.Insecure, Progress: throttleProgress(progress)}
	if c := o.Credentials; c != nil {
		p.Credentials = &registry.Credentials{
			Username: c.Username, Password: c.Password, IdentityToken: c.IdentityToken, RegistryToken: c.RegistryToken,
		}
	}
	image, err := h.Images.Pull(ctx, what, p)
	done()
	if err != nil {
		return api.Image{}, err
	}
	return h.describeImage(image), h.Images.Publish(ctx, what, image)
}

// throttleProgress reports a layer's progress in steps of 1%, but of at least 256 KiB.
func throttleProgress(progress func(api.LayerProgress)) func(volumes.Progress) {
	var mu sync.Mutex
	reported := map[state.Digest]int64{}
	return func(p volumes.Progress) {
		mu.Lock()
		last, begun := reported[p.Layer]
		due := !begun || p.Here || p.Done-last >= max(p.Total/100, 256<<10)
		if due {
			reported[p.Layer] = p.Done
		}
		mu.Unlock()
		if due {
			progress(api.LayerProgress{Layer: string(p.Layer), Here: p.Here, BytesDone: p.Done, BytesTotal: p.Total})
		}
	}
}

func (h *Images) findImages(what, name string) ([]volumes.Image, error) {
	found, err := h.Layers.Find(name)
	if errors.Is(err, volumes.ErrNotFound) {
		return nil, api.Errorf(api.NotFound, what, "%s does not have it", h.Node.Name).
			WithCure(fmt.Sprintf("drover image ls --node %s shows what it has", h.Node.Name))
	}
	if err != nil {
		return nil, images.APIError(what, err)
	}
	return found, nil
}

func (h *Images) describeImages(all []volumes.Image) []api.Image {
	out := make([]api.Image, len(all))
	for i, x := range all {
		out[i] = h.describeImage(x)
	}
	return out
}

func (h *Images) describeImage(i volumes.Image) api.Image {
	out := api.Image{
		Name: i.Name, Digest: string(i.Digest), Manifest: string(i.Manifest), Platform: i.Platform, Size: i.Size,
		Created: i.Created, Tagged: i.Tagged, Node: h.Node.Name,
	}
	for _, layer := range i.Layers {
		out.Layers = append(out.Layers, string(layer))
	}
	return out
}
