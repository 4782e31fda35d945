package witness

import (
	"errors"
	"testing"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/test/fixture"
)

func TestFormatOfJobAndRecord(t *testing.T) {
	in := func(dir string) *Witness { return &Witness{Node: &node.Node{RunDir: dir}} }
	fixture.Record(t, "witness", func(dir string, r record) error {
		return errors.Join(shim.ReplaceJSON(in(dir).path(jobFile), r.Job), shim.ReplaceJSON(in(dir).path(recordFile), r))
	}, func(dir string) (record, error) { return shim.ReadJSON[record](in(dir).path(recordFile)) })
}
