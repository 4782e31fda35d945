package subpath

import (
	"testing"

	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfSources(t *testing.T) {
	fixture.Record(t, "subpaths", write, func(dir string) ([]*source, error) {
		r, err := Load(dir)
		if err != nil {
			return nil, err
		}
		return r.sources, nil
	})
}
