package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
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

// volumeAndCopy is a mesh with one of each, and a volume whose files the host has never had.
type volumeAndCopy struct{}

func (volumeAndCopy) PodsAt(string) []state.Pod { return nil }

func (volumeAndCopy) VolumesAt(string) []state.Volume {
	return []state.Volume{{Name: "data"}, {Name: "unused"}}
}

func (volumeAndCopy) CopiesAt(string) []state.Copy { return []state.Copy{{Name: "left-1-data"}} }

func TestARestoreTakesBackTheVolumesAndCopiesThatItsMeshKnows(t *testing.T) {
	stateDir := t.TempDir()
	aside := filepath.Join(stateDir, "left-ams@m1-7")
	for _, path := range []string{"named/data", "named/newer", "copies/left-1-data"} {
		require.NoError(t, os.MkdirAll(filepath.Join(aside, path, "files"), 0o700))
	}
	for range 2 { // a restore may be repeated
		require.NoError(t, takeVolumesBack(stateDir, &transport.Identity{Mesh: "m1", Node: "ams"}, volumeAndCopy{}))
		assert.DirExists(t, filepath.Join(stateDir, "named/data/files"))
		assert.DirExists(t, filepath.Join(stateDir, "copies/left-1-data/files"))
		assert.DirExists(t, filepath.Join(aside, "named/newer/files"), "the backup does not know it")
	}
}
