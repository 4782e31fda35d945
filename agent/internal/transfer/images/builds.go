package images

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
	"github.com/drover-mesh/drover/volumes/oci"
)

// Mesh is the committed state, which records the build that each name of an image means.
type Mesh interface {
	View() state.View
	Sync(ctx context.Context, what string) error
	Change(ctx context.Context, what string, c state.Command) error
}

// shared reports whether the mesh decides what a name means. If so, the view is current afterwards.
func (f *Fetcher) shared(ctx context.Context, what string, name oci.Name) (bool, error) {
	// An agent that has just started does not know the level yet.
	if v := f.mesh.View(); name.Digest != "" || v.Index() > 0 && v.FeatureLevel() < state.LevelWorkloads {
		return false, nil
	}
	err := f.mesh.Sync(ctx, what)
	return f.mesh.View().FeatureLevel() >= state.LevelWorkloads, err
}

func (f *Fetcher) buildOf(name oci.Name, image volumes.Image) state.Build {
	platform, _ := oci.ParsePlatform(image.Platform) // no node runs an image whose platform is invalid
	return state.Build{Name: name.String(), Arch: platform.Architecture, Digest: image.Digest, Manifest: image.Manifest, Node: f.node}
}

func isBuild(image volumes.Image, b state.Build) bool {
	return image.Digest == b.Digest || b.Digest == "" && image.Manifest == b.Manifest
}

// findShared returns the mesh's build of a name. The first pod that uses a name without one settles it.
func (f *Fetcher) findShared(ctx context.Context, what, policy string, pull PullRequest) (volumes.Image, error) {
	recorded := func() (state.Build, bool) { return f.mesh.View().Build(pull.Name.String(), oci.Host().Architecture) }
	b, ok := recorded()
	if !ok || policy == pullAlways {
		pull.newest = true
		image, err := f.find(ctx, what, policy, pull)
		if err != nil || !runsHere(image) || !f.trusts(f.node) || image.Digest == b.Digest {
			return image, err
		}
		err = f.mesh.Change(ctx, what, state.NameImage{Build: f.buildOf(pull.Name, image), IfUnset: policy != pullAlways})
		if b, ok = recorded(); err != nil || !ok || policy == pullAlways { // else another node may have been first
			return image, err
		}
	}
	pull.newest, pull.build = false, &b
	return f.find(ctx, what, policy, pull)
}

// Publish makes the images that a user has loaded, pulled or tagged here the builds of their names on all nodes.
func (f *Fetcher) Publish(ctx context.Context, what string, images ...volumes.Image) error {
	for _, image := range images {
		if err := f.publish(ctx, what, image); err != nil {
			e := api.AsError(err)
			if e.Code == api.Unavailable {
				e.Cure = "repeat the command when a majority of the servers can be reached: see drover status"
			}
			return api.Errorf(e.Code, what, "%s has stored %s, but new pods may get another build: %s", f.node, image.Name, e.Why).WithCure(e.Cure)
		}
	}
	return nil
}

func (f *Fetcher) publish(ctx context.Context, what string, image volumes.Image) error {
	name, err := oci.ParseName(image.Name)
	if err != nil {
		return err
	}
	if shared, err := f.shared(ctx, what, name); err != nil || !shared {
		return err
	}
	b := f.buildOf(name, image)
	if !f.trusts(f.node) {
		if has, ok := f.mesh.View().Build(b.Name, b.Arch); ok && !isBuild(image, has) {
			return api.Errorf(api.PermissionDenied, what, "in a strict mesh only a server can change what a name means").
				WithCure("repeat the command on a server, or choose another name")
		}
		return nil
	}
	done, err := f.Lock(ctx, b.Name)
	if err != nil {
		return err
	}
	defer done()
	if now, err := f.Store.Image(b.Name); err == nil && now.Digest != image.Digest { // a starting pod has fetched the previous build
		if _, err := f.Store.Tag(image, b.Name); err != nil {
			return err
		}
	}
	return f.mesh.Change(ctx, what, state.NameImage{Build: b})
}

// Current returns the build that the name of a local image means, and fetches it if the image is an earlier one.
func (f *Fetcher) Current(ctx context.Context, what string, image volumes.Image) (volumes.Image, error) {
	name, err := oci.ParseName(image.Name)
	if err != nil {
		return image, err
	}
	if shared, err := f.shared(ctx, what, name); err != nil || !shared || !runsHere(image) {
		return image, err
	}
	return f.Ensure(ctx, image.Name, pullIfNotPresent, nil)
}

// Forget drops the builds of a name that this node has removed, if no other node has that name. Until then the record keeps an
// earlier build from coming back.
func (f *Fetcher) Forget(ctx context.Context, removed string) {
	name, err := oci.ParseName(removed)
	v, online := f.mesh.View(), append(slices.Clone(f.Peers.Nodes()), f.node)
	builds := v.Builds(name.String())
	if err != nil || len(builds) == 0 || !f.trusts(f.node) ||
		slices.ContainsFunc(v.Nodes(), func(n state.Node) bool { return !slices.Contains(online, n.Name) }) {
		return
	}
	for _, a := range f.ask(ctx, online[:len(online)-1], name) {
		if !errors.Is(a.Err, volumes.ErrNotFound) {
			return
		}
	}
	for _, b := range builds {
		if err := f.mesh.Change(ctx, "removing image "+removed, state.ForgetImage{Build: b}); err != nil {
			f.log.Warn("the mesh still records the build of a removed image", "image", removed, "err", err)
		}
	}
}

// missingBuild says why the build of a name could not be fetched.
func missingBuild(what string, name oci.Name, b state.Build, tried string) error {
	return api.Errorf(api.FailedPrecondition, what, "its newest build was added on %s, and could not be fetched: %s", b.Node, tried).
		WithCure(fmt.Sprintf("load or pull it again, or choose a build that drover image ls shows: drover image tag ID %s", name.Familiar()))
}
