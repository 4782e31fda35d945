package images

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes/oci"
)

// How long the answers about an image's architectures are kept. Some registries count each request as a pull.
const (
	keepAnswer  = 10 * time.Minute
	keepSilence = time.Minute
)

// offers says for which architectures an image can be had.
type offers struct {
	stored    []string // on some node
	published []string // in its registry
	answered  bool     // the registry has said so
	expires   time.Time
}

// Wanted is an image as a container names it.
type Wanted struct{ Image, PullPolicy string }

// Unfit says, by architecture, why nodes can't get the images of a new pod. In a mesh of one architecture it asks nobody. If
// nothing is known of an image, every node fits, and the chosen one reports what is wrong.
func (f *Fetcher) Unfit(ctx context.Context, v state.View, manifest []byte, wanted []Wanted) map[string]string {
	architectures := v.Architectures()
	if len(architectures) < 2 {
		return nil
	}
	unfit := map[string]string{}
	for _, c := range wanted {
		name, err := oci.ParseName(c.Image)
		if err != nil {
			continue
		}
		have := f.available(ctx, v, PullRequest{Name: name, pod: manifest}, c.PullPolicy)
		for _, arch := range architectures {
			if len(have) > 0 && !slices.Contains(have, arch) {
				unfit[arch] = fmt.Sprintf("it is %s, and image %s was found only for %s", arch, name.Familiar(), strings.Join(have, " and "))
			}
		}
	}
	return unfit
}

// available returns the architectures for which a pull policy finds an image.
func (f *Fetcher) available(ctx context.Context, v state.View, pull PullRequest, policy string) (have []string) {
	for _, b := range v.Builds(pull.Name.String()) {
		if b.Digest != "" {
			have = append(have, b.Arch)
		}
	}
	if policy != pullAlways && !slices.ContainsFunc(v.Architectures(), func(arch string) bool { return !slices.Contains(have, arch) }) {
		return have
	}
	o := f.offersOf(ctx, pull, policy != pullNever, v.Architectures())
	if policy == pullAlways && o.answered {
		return o.published
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(have, o.stored, o.published))))
}

// offersOf asks the nodes and, if it may, the registry.
func (f *Fetcher) offersOf(ctx context.Context, pull PullRequest, mayPull bool, architectures []string) offers {
	key := fmt.Sprint(pull.Name, mayPull, architectures)
	done, err := f.Lock(ctx, key)
	if err != nil {
		return offers{}
	}
	defer done()
	f.mu.Lock()
	maps.DeleteFunc(f.offered, func(_ string, o offers) bool { return time.Now().After(o.expires) })
	o, known := f.offered[key]
	f.mu.Unlock()
	if known {
		return o
	}
	o = offers{stored: f.storedFor(ctx, pull.Name), expires: time.Now().Add(keepSilence)}
	if mayPull && isRegistry(pull.Name.Registry) {
		if o.published, o.answered = f.publishedFor(ctx, pull, architectures); o.answered {
			o.expires = time.Now().Add(keepAnswer)
		}
	}
	if ctx.Err() == nil && (o.answered || len(o.stored) > 0) { // else the user may be about to load it
		f.mu.Lock()
		defer f.mu.Unlock()
		f.offered[key] = o
	}
	return o
}

// storedFor returns the architectures of the images that the nodes have under a name.
func (f *Fetcher) storedFor(ctx context.Context, name oci.Name) (architectures []string) {
	if image, err := f.Store.Image(name.String()); err == nil {
		architectures = append(architectures, f.buildOf(name, image).Arch)
	}
	for _, a := range f.ask(ctx, f.Peers.Nodes(), name) {
		if a.Err == nil && isNamed(a.Value, name) {
			architectures = append(architectures, f.buildOf(name, a.Value).Arch)
		}
	}
	return architectures
}

// publishedFor returns those of the architectures for which the first mirror or registry that answers has an image.
func (f *Fetcher) publishedFor(ctx context.Context, pull PullRequest, architectures []string) (published []string, answered bool) {
	for _, source := range append(f.mirrorsOf(pull.Name), pull.Name) {
		if published, err := f.askRegistry(ctx, source, pull, architectures); err == nil {
			return published, true
		}
	}
	return nil, false
}

func (f *Fetcher) askRegistry(ctx context.Context, source oci.Name, pull PullRequest, architectures []string) (published []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*queryTimeout)
	defer cancel()
	remote, err := f.open(ctx, source, pull)
	if err != nil {
		return nil, err
	}
	defer remote.Close()
	for _, arch := range architectures {
		_, err := remote.Image(ctx, v1.Platform{OS: "linux", Architecture: arch})
		if _, other := errors.AsType[*oci.PlatformError](err); err != nil && !other {
			return nil, err
		}
		if err == nil {
			published = append(published, arch)
		}
	}
	return published, nil
}
