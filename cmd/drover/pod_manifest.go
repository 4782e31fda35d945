package main

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/internal/units"
)

// maxManifest limits the size of a single pod's manifest in bytes. No real pod comes near it.
const maxManifest = 1 << 20

// readManifest reads and checks a file with one Pod, prints its notices, and returns the pod as JSON.
func (c *cli) readManifest(name string) ([]byte, error) {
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
	for _, notice := range set.Notices {
		c.warnf("%s", notice)
	}
	return set.Objects[0].JSON, nil
}
