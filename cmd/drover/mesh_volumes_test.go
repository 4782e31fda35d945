package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/transport"
)

func TestARestoreFindsOnlyTheVolumesOfItsNode(t *testing.T) {
	for _, c := range []struct {
		name, dir     string
		hasPods, want bool
	}{
		{"its own", "left-ams@m1-7", false, true},
		{"another node's", "left-fra@m1-7", true, false},
		{"another mesh's", "left-ams@m2-7", true, false},
		{"no owner", "left-7", false, false},
		{"no owner, beside its pods", "left-7", true, true},
	} {
		stateDir := t.TempDir()
		require.NoError(t, os.Mkdir(filepath.Join(stateDir, c.dir), 0o700))
		assert.Equal(t, c.want, lastSetAside(stateDir, &transport.Identity{Mesh: "m1", Node: "ams"}, c.hasPods) != "", c.name)
	}
}
