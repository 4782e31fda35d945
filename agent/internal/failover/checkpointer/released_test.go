package checkpointer

import (
	"bytes"
	"encoding/gob"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/test/fixture"
	"github.com/drover-mesh/drover/volumes"
)

// LoadChain would ignore the fixture, which is of another boot.
func TestReleasedChainDecodes(t *testing.T) {
	fixture.Each(t, "mesh", func(t *testing.T, dir string) {
		cp := &Checkpointer{Node: &node.Node{RunDir: filepath.Join(dir, "fra/run/drover")}}
		var saved savedChain
		require.NoError(t, gob.NewDecoder(bytes.NewReader(fixture.Read(t, cp.savedFile("*")))).Decode(&saved))
		assert.Equal(t, savedVersion, saved.Form)
		assert.Equal(t, "ams", saved.Node)
		require.NotNil(t, saved.Memory)
		// gob drops a field that was renamed.
		mem := saved.Memory
		for i, field := range []any{
			saved.Boot, saved.Last, saved.Chunks, saved.Next, mem.Of, mem.Next, mem.Sum, mem.Most, mem.Shared, mem.Huge, mem.Segments,
			mem.Known.Seed, mem.Known.Hashes, mem.Known.Spaces,
		} {
			assert.NotZero(t, field, "field %d", i)
		}
		files := filesync.Packer{Last: map[string]volumes.Manifest{}}
		require.NoError(t, files.Known(bytes.NewReader(saved.Files)))
		assert.NotEmpty(t, files.Last)
	})
}
