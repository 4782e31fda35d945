package filesync

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/state"
)

// The syncer has no driver, so a search of the pod's descriptors would panic.
func TestTheFreezeDoesNotSearchForDatabasesWithoutNeed(t *testing.T) {
	data, other := driver.Dir{Name: "data", Path: t.TempDir()}, driver.Dir{Name: "other", Path: t.TempDir()}
	s := &Syncer{}
	numbered := func(policy fileid.Policy) map[string]*numberedDir {
		pod := state.Pod{UID: "u", Containers: []state.Container{{Name: "app"}}}
		p := &Packer{syncer: s, pod: pod, policy: policy, numbered: map[string]*numberedDir{}}
		require.NoError(t, p.chooseNumbered(t.Context(), []driver.Dir{data, other}, true))
		return p.numbered
	}
	require.Empty(t, numbered(fileid.Off))
	require.Len(t, numbered(fileid.Keep), 2)
	done := s.ShareSearch("u", func() ([]fileid.File, error) { return []fileid.File{{Dir: data, SQLite: true}}, nil })
	require.Contains(t, numbered(""), "data")
	done()
	require.Nil(t, s.sharedSearch("u"), "a search serves one dump")
}
