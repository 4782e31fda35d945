// Package registry reads images from registries (https://github.com/opencontainers/distribution-spec, version 1.1). It fetches
// the manifest for a name, and layers, whose download resumes when a connection breaks. Package oci verifies what it fetches.
package registry

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes/oci"
)

// Options configure access to a registry.
type Options struct {
	Credentials Credentials
	Insecure    bool // allow plain HTTP and unverified certificates
}

// A Remote is a client for one image name at its registry.
type Remote struct {
	name       oci.Name
	options    Options
	repository name.Repository
	client     *http.Client
	base       *base
	retry      retry
}

// Open connects and authenticates to the registry of a name. The caller closes the Remote. Errors of this package are of type
// *[Error].
func Open(ctx context.Context, n oci.Name, o Options) (*Remote, error) {
	var options []name.Option
	if o.Insecure {
		options = append(options, name.Insecure)
	}
	repository, err := name.NewRepository(n.Registry+"/"+n.Repository, options...)
	if err != nil {
		return nil, err
	}
	base := newTransport(o.Insecure)
	login := authn.FromConfig(authn.AuthConfig(o.Credentials))
	authenticated, err := transport.NewWithContext(ctx, repository.Registry, login, base, []string{repository.Scope(transport.PullScope)})
	if err != nil {
		base.close()
		return nil, explain(n, o, err)
	}
	return &Remote{name: n, options: o, repository: repository, client: &http.Client{Transport: authenticated}, base: base, retry: defaultRetry}, nil
}

// Close releases the connections.
func (r *Remote) Close() { r.base.close() }

// Digest returns the manifest digest for the name without fetching the manifest. Registries don't count this as a pull.
func (r *Remote) Digest(ctx context.Context) (state.Digest, error) {
	resp, err := r.ask(ctx, http.MethodHead, r.reference(), nil)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	digest := state.Digest(resp.Header.Get("Docker-Content-Digest"))
	return digest, digest.Validate()
}

// Image finds the image for a platform. Its layers are fetched when they are opened, as long as the Remote is open.
func (r *Remote) Image(ctx context.Context, platform v1.Platform) (*oci.Image, error) {
	root, err := r.root(ctx)
	if err != nil {
		return nil, err
	}
	image, err := oci.Resolve(ctx, &source{Remote: r, root: root}, root.descriptor, platform)
	if err != nil {
		return nil, err
	}
	image.Names = []oci.Name{r.name}
	return image, nil
}

// root is the index or manifest that the name resolves to.
type root struct {
	descriptor v1.Descriptor
	content    []byte
}

// maxManifest bounds an index or a manifest, in bytes.
const maxManifest = 4 << 20

func (r *Remote) root(ctx context.Context) (root, error) {
	resp, err := r.ask(ctx, http.MethodGet, r.reference(), nil)
	if err != nil {
		return root{}, err
	}
	defer resp.Body.Close()
	content, err := io.ReadAll(io.LimitReader(resp.Body, maxManifest+1))
	if err != nil {
		return root{}, explain(r.name, r.options, fmt.Errorf("reading its manifest: %w", err))
	}
	if len(content) > maxManifest {
		return root{}, fmt.Errorf("%w: its manifest has more than %d bytes", oci.ErrInvalid, maxManifest)
	}
	digest := oci.DigestOf(content)
	if r.name.Digest != "" && digest != r.name.Digest {
		return root{}, fmt.Errorf("%w: the registry answers with a manifest of the digest %s", oci.ErrInvalid, digest)
	}
	hash, err := v1.NewHash(string(digest))
	if err != nil {
		return root{}, err
	}
	// Parameters such as a charset are no part of the type.
	mediaType, _, err := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if err != nil {
		return root{}, fmt.Errorf("%w: its manifest is of type %.100q", oci.ErrInvalid, resp.Header.Get("Content-Type"))
	}
	return root{v1.Descriptor{MediaType: types.MediaType(mediaType), Size: int64(len(content)), Digest: hash}, content}, nil
}

// reference returns the request path of the name's manifest.
func (r *Remote) reference() string {
	if r.name.Digest != "" {
		return "manifests/" + string(r.name.Digest)
	}
	return "manifests/" + r.name.Tag
}

// accept lists the accepted manifest types. It includes schema 1 so that such a manifest can be refused with a clear error.
var accept = strings.Join([]string{
	string(types.OCIImageIndex), string(types.OCIManifestSchema1), string(types.DockerManifestList), string(types.DockerManifestSchema2),
	string(types.DockerManifestSchema1Signed), string(types.DockerManifestSchema1),
}, ", ")

// ask sends a request to the repository. It returns an error unless the status is 200 or 206.
func (r *Remote) ask(ctx context.Context, method, what string, header http.Header) (*http.Response, error) {
	// The authenticating transport replaces the scheme with the one that worked for the first request.
	url := fmt.Sprintf("https://%s/v2/%s/%s", r.repository.RegistryStr(), r.repository.RepositoryStr(), what)
	req, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return nil, err
	}
	for key, values := range header {
		req.Header[key] = values
	}
	if strings.HasPrefix(what, "manifests/") {
		req.Header.Set("Accept", accept)
	}
	resp, err := r.client.Do(req)
	if err != nil {
		return nil, explain(r.name, r.options, err)
	}
	if err := transport.CheckError(resp, http.StatusOK, http.StatusPartialContent); err != nil {
		resp.Body.Close()
		return nil, explain(r.name, r.options, err)
	}
	return resp, nil
}

// source is the oci.Source of a Remote's image.
type source struct {
	*Remote
	root root
}

var _ oci.Source = (*source)(nil)

// Manifest implements [oci.Source].
func (s *source) Manifest(ctx context.Context, d v1.Descriptor) (io.ReadCloser, error) {
	if d.Digest == s.root.descriptor.Digest {
		return io.NopCloser(bytes.NewReader(s.root.content)), nil
	}
	resp, err := s.ask(ctx, http.MethodGet, "manifests/"+d.Digest.String(), nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}
