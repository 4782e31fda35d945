package images

import (
	"context"
	"fmt"
	"strings"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
	"github.com/drover-mesh/drover/volumes/oci"
	"github.com/drover-mesh/drover/volumes/registry"
)

// PullRequest is a request to a registry.
type PullRequest struct {
	Name        oci.Name
	Platform    string // "" means this node's platform
	Insecure    bool
	Credentials *registry.Credentials // nil means this node's credentials
	Progress    func(volumes.Progress)

	pod     []byte       // the manifest of the pod that needs the image, if any
	build   *state.Build // the build that Name must resolve to, if any
	newest  bool         // a local image counts only if no other node has a later one
	unnamed bool         // only the layers are wanted, so Name keeps its meaning
}

// Pull fetches an image from its registry, skipping the layers that the store already has.
func (f *Fetcher) Pull(ctx context.Context, what string, p PullRequest) (volumes.Image, error) {
	image, err := f.tryPull(ctx, p)
	if err != nil {
		return volumes.Image{}, APIError(what, err)
	}
	return image, nil
}

// credentials returns those of the request, or else of the pod's first pull secret for the registry, or else of this node.
func (f *Fetcher) credentials(ctx context.Context, name oci.Name, p PullRequest) (registry.Credentials, error) {
	if p.Credentials != nil {
		return *p.Credentials, nil
	}
	if p.pod != nil && f.pullSecrets != nil {
		configs, err := f.pullSecrets(ctx, p.pod)
		if err != nil {
			return registry.Credentials{}, err
		}
		for _, config := range configs {
			if found, err := registry.SecretCredentials(name, config); err != nil || found != (registry.Credentials{}) {
				return found, err
			}
		}
	}
	return registry.FindCredentials(name, f.registries.AuthFile)
}

// tryPull asks the mirrors of the image's registry in order, and then the registry.
func (f *Fetcher) tryPull(ctx context.Context, p PullRequest) (volumes.Image, error) {
	var failures string
	for i, source := range f.mirrorsOf(p.Name) {
		mirror, mirrored := f.registries.Mirrors[p.Name.Registry][i], p
		mirrored.Credentials, mirrored.Insecure = nil, false // those are meant for the origin
		image, err := f.pullFrom(ctx, source, mirrored)
		if err == nil || ctx.Err() != nil {
			return image, err
		}
		f.log.Warn("could not pull an image from a mirror; trying the next source", "image", p.Name.String(), "mirror", mirror, "err", err)
		failures += "; its mirror failed too: " + err.Error()
	}
	image, err := f.pullFrom(ctx, p.Name, p)
	if err != nil {
		return image, fmt.Errorf("%w%s", err, failures)
	}
	return image, nil
}

// mirrorsOf returns the names of an image at the mirrors of its registry.
func (f *Fetcher) mirrorsOf(name oci.Name) (names []oci.Name) {
	for _, mirror := range f.registries.Mirrors[name.Registry] {
		source := name
		source.Registry, source.Repository, _ = strings.Cut(mirror+"/"+name.Repository, "/")
		names = append(names, source)
	}
	return names
}

// open connects to the registry that knows an image as source.
func (f *Fetcher) open(ctx context.Context, source oci.Name, p PullRequest) (*registry.Remote, error) {
	credentials, err := f.credentials(ctx, source, p)
	if err != nil {
		return nil, err
	}
	return registry.Open(ctx, source, registry.Options{Insecure: p.Insecure || f.registries.IsInsecure(source.Registry), Credentials: credentials})
}

// pullFrom fetches the image that a registry knows as source, and stores it under the request's name.
func (f *Fetcher) pullFrom(ctx context.Context, source oci.Name, p PullRequest) (volumes.Image, error) {
	platform, err := oci.ParsePlatform(p.Platform)
	if err != nil {
		return volumes.Image{}, err
	}
	if p.build != nil { // the registry's tag may have moved on
		source.Tag, source.Digest = "", p.build.Manifest
	}
	remote, err := f.open(ctx, source, p)
	if err != nil {
		return volumes.Image{}, err
	}
	defer remote.Close()
	if image, err := f.Store.Image(p.Name.String()); err == nil && image.Manifest != "" {
		digest, err := remote.Digest(ctx) // a cheap request; if it fails, the next one reports why
		if has, _ := oci.ParsePlatform(image.Platform); err == nil && digest == image.Manifest && oci.Fits(has, platform) {
			return image, nil
		}
	}
	found, err := remote.Image(ctx, platform)
	if err != nil {
		return volumes.Image{}, err
	}
	if found.Names = []oci.Name{p.Name}; p.unnamed {
		found.Names = nil
	}
	added, err := f.Store.Add(ctx, []*oci.Image{found}, p.Progress)
	if err != nil || p.unnamed {
		return volumes.Image{}, err
	}
	f.log.Info("pulled an image", "image", added[0].Name, "digest", added[0].Digest, "manifest", added[0].Manifest, "from", source.Registry)
	return added[0], nil
}
