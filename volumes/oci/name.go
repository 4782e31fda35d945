package oci

import (
	"fmt"
	"strings"

	"github.com/distribution/reference"

	"github.com/drover-mesh/drover/state"
)

// A Name is a fully qualified image reference: it has a registry, and a tag or a digest.
type Name struct {
	Registry   string       // "docker.io"
	Repository string       // "library/redis"
	Tag        string       // "latest"; "" if it has a digest
	Digest     state.Digest // "" if it has a tag
}

// ParseName parses a name and fills in Docker's defaults: the registry docker.io, its prefix library/ and the tag latest. If a
// name has both a tag and a digest, the tag is dropped.
func ParseName(s string) (Name, error) {
	named, err := reference.ParseDockerRef(s)
	if err != nil {
		return Name{}, fmt.Errorf("image name %.200q is %w: take [REGISTRY/]REPOSITORY[:TAG], in lower case but for the tag: %w", s, ErrName, err)
	}
	var n Name
	n.Registry, n.Repository, _ = strings.Cut(named.Name(), "/") // reference.Domain is empty for a host with an underscore
	switch r := named.(type) {
	case reference.Tagged:
		n.Tag = r.Tag()
	case reference.Digested:
		n.Digest = state.Digest(r.Digest())
		if err := n.Digest.Validate(); err != nil {
			return Name{}, fmt.Errorf("image name %.200q is %w: %w", s, ErrName, err)
		}
	}
	return n, nil
}

// String returns the fully qualified name.
func (n Name) String() string { return n.with(n.Registry + "/" + n.Repository) }

// Familiar returns the name as Docker shows it: without the default registry and prefix, but always with a tag or digest.
func (n Name) Familiar() string { return n.with(n.FamiliarRepository()) }

// FamiliarRepository is the registry and the repository, as Docker shows them.
func (n Name) FamiliarRepository() string {
	named, err := reference.WithName(n.Registry + "/" + n.Repository)
	if err != nil {
		return n.Registry + "/" + n.Repository
	}
	return reference.FamiliarName(named)
}

func (n Name) with(repository string) string {
	if n.Digest != "" {
		return repository + "@" + string(n.Digest)
	}
	return repository + ":" + n.Tag
}
