package state

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state/internal/table"
)

func TestPermitsAreStoredLimitedAndExpire(t *testing.T) {
	m, now := New(), time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	later := now.Add(time.Minute)
	grant := func(pod string, at time.Time) Result {
		return m.Apply(GrantPermit{Permit: Permit{Action: PermitMove, Pod: pod, Node: "ams", Expires: at.Add(time.Minute)}, At: at})
	}
	has := func(node string, action PermitAction, at time.Time) bool {
		_, ok := m.View().Permit(node, action, "web", at)
		return ok
	}
	m.Apply(RegisterNode{Node: Node{Name: "ams", Site: "ams", Version: VersionWithLevel("v1", LevelTrust)}})
	require.False(t, grant("web", now).OK, "below the feature level")
	m.Apply(RaiseFeatureLevel{Level: LevelTrust})
	require.False(t, grant("a/b", now).OK)
	require.True(t, grant("web", now).OK)

	var stored bytes.Buffer
	require.NoError(t, m.Snapshot(&stored))
	require.NoError(t, m.Restore(&stored))
	require.True(t, has("ams", PermitMove, now))
	require.False(t, has("fra", PermitMove, now))
	require.False(t, has("ams", PermitCreate, now))
	require.False(t, has("ams", PermitMove, later))

	for i := range maxPermits - 1 {
		table.Put(&m.t.permits, fmt.Sprint(i), Permit{Expires: later})
	}
	require.False(t, grant("db", now).OK)
	require.True(t, grant("web", now).OK, "it replaces one")
	require.True(t, grant("db", later).OK)
	require.Equal(t, 1, table.Len(m.t.permits))
}
