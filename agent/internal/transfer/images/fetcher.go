package images

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/volumes"
	"github.com/drover-mesh/drover/volumes/oci"
)

// The values of Kubernetes' imagePullPolicy. An image counts as present if any node of the mesh has it.
const (
	pullAlways       = "Always"       // always resolve the name at the registry
	pullIfNotPresent = "IfNotPresent" // ask the registry only if no node has the image; the default
	pullNever        = "Never"
)

// Fetcher adds images to this node's store, from other nodes or from registries.
type Fetcher struct {
	node        string
	Store       *volumes.Store
	Peers       Peers
	mesh        Mesh
	trusts      func(node string) bool // whether a node may say what a name means
	registries  configs.Registries
	log         *slog.Logger
	pullSecrets PullSecrets // may be nil

	mu         sync.Mutex
	inProgress map[string]chan struct{} // by image name; closed when the fetch ends
	offered    map[string]offers
}

// PullSecrets returns a pod's image pull secrets, each as Docker's config.json.
type PullSecrets func(ctx context.Context, manifest []byte) ([][]byte, error)

// NewFetcher returns the fetcher of the named node.
func NewFetcher(
	node string, store *volumes.Store, peers Peers, mesh Mesh, trusts func(node string) bool, secrets PullSecrets, registries configs.Registries, log *slog.Logger,
) *Fetcher {
	return &Fetcher{
		node: node, Store: store, Peers: peers, mesh: mesh, trusts: trusts, pullSecrets: secrets, registries: registries, log: log,
		inProgress: map[string]chan struct{}{}, offered: map[string]offers{},
	}
}

// Ensure returns the build of a name, and fetches it if necessary. It tries the local store, then other nodes, then the registry with this
// node's credentials, as far as the imagePullPolicy allows. progress may be nil.
func (f *Fetcher) Ensure(ctx context.Context, name, policy string, progress func(volumes.Progress)) (volumes.Image, error) {
	return f.ensure(ctx, name, policy, PullRequest{Progress: progress})
}

// EnsureFor is Ensure for the pod with that manifest. Its image pull secrets come before this node's credentials.
func (f *Fetcher) EnsureFor(ctx context.Context, manifest []byte, name, policy string) (volumes.Image, error) {
	return f.ensure(ctx, name, policy, PullRequest{pod: manifest})
}

func (f *Fetcher) ensure(ctx context.Context, name, policy string, pull PullRequest) (volumes.Image, error) {
	what := "getting image " + name
	parsed, err := oci.ParseName(name)
	if err != nil {
		return volumes.Image{}, APIError(what, err)
	}
	find := f.find
	if shared, err := f.shared(ctx, what, parsed); err != nil {
		return volumes.Image{}, err
	} else if shared {
		find = f.findShared
	}
	done, err := f.Lock(ctx, parsed.String())
	if err != nil {
		return volumes.Image{}, err
	}
	defer done()
	pull.Name = parsed
	image, err := find(ctx, what, policy, pull)
	if err != nil {
		return volumes.Image{}, err
	}
	if !runsHere(image) {
		return volumes.Image{}, api.Errorf(api.FailedPrecondition, what, "it is for %s, and %s is %s", image.Platform, f.node, oci.Host()).
			WithCure("choose a node of that platform, or load or pull the image for this node's platform")
	}
	return image, nil
}

// Lock serializes the fetches of one image, so that its layers are not downloaded twice.
func (f *Fetcher) Lock(ctx context.Context, name string) (done func(), err error) {
	for {
		f.mu.Lock()
		other, busy := f.inProgress[name]
		if !busy {
			mine := make(chan struct{})
			f.inProgress[name] = mine
			f.mu.Unlock()
			return func() {
				f.mu.Lock()
				defer f.mu.Unlock()
				delete(f.inProgress, name)
				close(mine)
			}, nil
		}
		f.mu.Unlock()
		select {
		case <-other:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (f *Fetcher) find(ctx context.Context, what, policy string, pull PullRequest) (volumes.Image, error) {
	name := pull.Name
	if policy == pullAlways {
		return f.Pull(ctx, what, pull)
	}
	local, err := f.Store.Image(name.String())
	switch {
	case errors.Is(err, volumes.ErrNotFound):
	case err != nil:
		return local, err
	case pull.build != nil && (!isBuild(local, *pull.build) || !runsHere(local)):
		local = volumes.Image{}
	case !pull.newest || !runsHere(local):
		return local, nil
	}
	tried := []string{f.node + " does not have it"}
	image, err := f.fromPeers(ctx, pull, local)
	if err == nil {
		return image, nil
	}
	if ctx.Err() != nil {
		return volumes.Image{}, context.Cause(ctx)
	}
	if errors.Is(err, volumes.ErrFull) { // no other source would help
		return volumes.Image{}, APIError(what, err)
	}
	tried = append(tried, err.Error())
	switch {
	case policy == pullNever:
		tried = append(tried, "its pull policy is Never")
	case local.Name != "", pull.build != nil && pull.build.Manifest == "": // the registry may have something else under that name
	case !isRegistry(name.Registry):
		tried = append(tried, name.Registry+" is not a registry")
	default:
		image, err = f.Pull(ctx, what, pull)
		if err == nil || ctx.Err() != nil {
			return image, err
		}
		tried = append(tried, api.AsError(err).Why)
	}
	if pull.build != nil {
		return volumes.Image{}, missingBuild(what, name, *pull.build, strings.Join(tried, "; "))
	}
	return volumes.Image{}, api.Errorf(api.FailedPrecondition, what, "image %s is not on %s and could not be fetched: %s",
		name.Familiar(), f.node, strings.Join(tried, "; ")).
		WithCure(fmt.Sprintf("drover image load %s FILE.tar --node %s, or drover image pull %s --node NODE where its registry can be reached",
			name.Familiar(), f.node, name.Familiar()))
}

// isRegistry reports whether host can be a registry. Podman names locally built images "localhost/...".
func isRegistry(host string) bool { return host != "localhost" }

// ask returns the image that each node has under a name.
func (f *Fetcher) ask(ctx context.Context, nodes []string, name oci.Name) task.Answers[volumes.Image] {
	return task.AskAll(ctx, nodes, task.Bounds{Timeout: queryTimeout}, func(ctx context.Context, node string) (volumes.Image, error) {
		return f.Peers.Image(ctx, node, name.String())
	})
}

// nearPeers is how many nodes are asked first for a known build, besides the one that has added it. In a rollout all nodes ask at once.
const nearPeers = 3

// fromPeers copies the requested build from other nodes. Without one, the most recently tagged image wins, which may be local.
func (f *Fetcher) fromPeers(ctx context.Context, pull PullRequest, local volumes.Image) (volumes.Image, error) {
	nodes := f.Peers.Nodes()
	if pull.build != nil && len(nodes) > 2*nearPeers {
		first := slices.Clone(nodes[:nearPeers])
		if slices.Contains(nodes[nearPeers:], pull.build.Node) {
			first = append(first, pull.build.Node)
		}
		if image, err := f.fromNodes(ctx, first, pull, local); err == nil || errors.Is(err, volumes.ErrFull) {
			return image, err
		}
	}
	return f.fromNodes(ctx, nodes, pull, local)
}

func (f *Fetcher) fromNodes(ctx context.Context, nodes []string, pull PullRequest, local volumes.Image) (volumes.Image, error) {
	name := pull.Name
	if len(nodes) == 0 && local.Name == "" {
		return volumes.Image{}, errors.New("no other node is online")
	}
	results, best := f.ask(ctx, nodes, name), local
	var tried []string
	for _, a := range results {
		switch {
		case errors.Is(a.Err, volumes.ErrNotFound):
			tried = append(tried, a.Node+" does not have it")
		case a.Err != nil:
			tried = append(tried, fmt.Sprintf("could not ask %s: %v", a.Node, a.Err))
		case !f.trusts(a.Node) && (pull.build == nil || pull.build.Digest == ""): // the copy is verified only against a digest
			tried = append(tried, a.Node+" has it, but a strict mesh takes image names only from servers")
		case !isNamed(a.Value, name):
			tried = append(tried, fmt.Sprintf("%s has %s", a.Node, a.Value.Name))
		case !runsHere(a.Value):
			tried = append(tried, fmt.Sprintf("%s has it for %s", a.Node, a.Value.Platform))
		case pull.build != nil && !isBuild(a.Value, *pull.build):
			tried = append(tried, a.Node+" has another build")
		case best.Name == "" || a.Value.Tagged.After(best.Tagged):
			best = a.Value
		}
	}
	if best.Name == "" {
		return volumes.Image{}, errors.New(strings.Join(tried, "; "))
	}
	if local.Name != "" && best.Digest == local.Digest {
		return local, nil
	}
	if pull.build != nil {
		best.Manifest = pull.build.Manifest // a plain node must not choose what NAME@DIGEST finds here
	}
	// Ask the nodes that have the image first. The others may still have some of its layers.
	var has, other []volumes.Exporter
	for _, a := range results {
		if a.Err == nil && a.Value.Digest == best.Digest {
			has = append(has, f.Peers.Exporter(a.Node))
		} else {
			other = append(other, f.Peers.Exporter(a.Node))
		}
	}
	image, err := f.Store.Copy(ctx, best, append(has, other...), pull.Progress)
	if err != nil {
		return volumes.Image{}, fmt.Errorf("copying it from other nodes: %w", err)
	}
	f.log.Info("copied an image from other nodes", "image", image.Name, "digest", image.Digest)
	return image, nil
}

// runsHere reports whether an image is built for this node's platform.
func runsHere(image volumes.Image) bool {
	p, err := oci.ParsePlatform(image.Platform)
	return err == nil && oci.Fits(p, oci.Host())
}

// isNamed reports whether an image matches a name.
func isNamed(image volumes.Image, name oci.Name) bool {
	has, err := oci.ParseName(image.Name)
	if err != nil {
		return false
	}
	if name.Digest != "" && image.Manifest == name.Digest {
		return has.Registry == name.Registry && has.Repository == name.Repository
	}
	return has == name
}
