package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/state"
)

// maxManifest limits the size of a single pod's manifest in bytes. No real pod comes near it.
const maxManifest = 1 << 20

// readManifest reads and checks a file with one Pod, prints its notices, and returns the pod as JSON. client is nil for a new lab.
func (c *cli) readManifest(ctx context.Context, client *api.Client, name string) ([]byte, error) {
	const what = "reading the manifest"
	file, err := c.readFile(name, maxManifest+1)
	if err != nil {
		return nil, inputError(what, err)
	}
	if len(file.Data) > maxManifest {
		return nil, api.Errorf(api.InvalidArgument, what, "%s is larger than %s", file.Name, units.Size(maxManifest))
	}
	set, err := manifest.Pod(file, c.namespace)
	if err != nil {
		e := manifest.APIError(err)
		e.Why = "the manifest is not valid"
		if c.structured() { // scripts expect the bare path in a violation's field
			for i, m := range manifest.Mistakes(err) {
				e.Violations[i] = api.Violation{Field: m.Path, Why: fmt.Sprintf("%s (%s:%d)", m.Why, m.File, max(m.Line, 1))}
			}
		}
		return nil, e
	}
	for _, notice := range c.noticesAtMeshLevel(ctx, client, file, set.Notices) {
		c.warnf("%s", notice)
	}
	return set.Objects[0].JSON, nil
}

// noticesAtMeshLevel adds what the mesh's feature level ignores to the notices of a valid file. It asks only if that matters.
func (c *cli) noticesAtMeshLevel(ctx context.Context, client *api.Client, file manifest.File, notices []string) []string {
	at := func(level state.FeatureLevel) []string {
		set, _ := manifest.ParseAt([]manifest.File{file}, c.namespace, level)
		return set.Notices
	}
	if client == nil || slices.Equal(at(state.LevelBase), notices) {
		return notices
	}
	status, err := client.GetStatus(ctx)
	if err != nil { // the request itself reports that
		return notices
	}
	return at(state.FeatureLevel(status.FeatureLevel))
}
