package pod

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/runc"
)

// prepareRoot runs before each start of a container. It empties /dev, creates the image's volumes, and updates the
// variables and mounts in the container's configuration. Only now, with no process in the container, can paths in its root be
// resolved safely.
func (r *Runtime) prepareRoot(s Spec, c Container) error {
	if err := r.pinInputs(s, c); err != nil {
		return err
	}
	path := r.container(s.UID, c.Name).config()
	data, err := bounded.ReadRecord(path)
	if err != nil {
		return err
	}
	var bundle specs.Spec
	if err := json.Unmarshal(data, &bundle); err != nil {
		return fmt.Errorf("reading %s: %w", path, err)
	}
	mounts, err := r.mounts(s, c, false)
	if err != nil {
		return err
	}
	if mounts, err = runc.PrepareRoot(specs.Root{Path: c.Root, Readonly: bundle.Root.Readonly}, slices.Sorted(maps.Keys(c.Image.Volumes)), mounts); err != nil {
		return err
	}
	bundle.Mounts, bundle.Linux.MaskedPaths = mounts, maskedFiles()
	return r.writeConfig(s, c.Name, &bundle)
}
