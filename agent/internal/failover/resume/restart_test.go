package resume

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/preserve"
	"github.com/drover-mesh/drover/agent/migrate"
)

func TestTheDatabasesOfAnOlderCheckpointAreFound(t *testing.T) {
	const database = `"uses": [{"kind": "inode-numbers", "who": "app in container main"}], `
	for needs, want := range map[string][2]bool{ // whether it is harmed where volume/db keeps its number, and where not
		`{` + database + `"numbered": {"volume/db": 0}, "warnings": ["app in container main has the SQLite database /db/a open: the inode number is kept"]}`: {true, true},
		`{` + database + `"numbered": {"volume/db": 7, "root/main": 0}}`:                                                                                     {false, true},
		`{"uses": [{"kind": "inode-numbers", "who": "the pod"}], "numbered": {"volume/db": 7}}`:                                                              {false, false},
		`{"warnings": ["tail in container main has /log open: inode and device numbers"]}`:                                                                   {false, false},
	} {
		var facts migrate.Facts
		require.NoError(t, json.Unmarshal([]byte(needs), &facts))
		harmed := func(renumbered ...string) bool {
			return len(preserve.Done(harmsOf(facts), preserve.Changes{Device: renumbered})) > 0
		}
		require.Equal(t, want, [2]bool{harmed("root/main"), harmed("root/main", "volume/db")}, needs)
	}
}

func TestANodeThatWouldDropLocksRestoresNoMemory(t *testing.T) {
	uses := []preserve.Use{{Kind: preserve.MappedLocks}, {Kind: preserve.Timers}}
	node := func(patched bool) preserve.End {
		return preserve.End{Kinds: preserve.Supported(func(string) bool { return patched })}
	}
	require.Empty(t, lostAt(node(true), uses))
	harms := lostAt(node(false), uses)
	require.Len(t, harms, 1)
	require.EqualValues(t, "mapped-lock", harms[0].Name)
}
