package state

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRecordedMovesAreBoundedAndSurviveASnapshot(t *testing.T) {
	m := New()
	move := RebalancedMove{Pod: "web", UID: "u1", From: "ams", To: "fra", At: time.Unix(0, 0).UTC()}
	record := func(moves ...RebalancedMove) bool { return m.Apply(RecordRebalance{Moves: moves}).OK }
	require.False(t, record(move), "the level is too low")
	require.True(t, m.Apply(RaiseFeatureLevel{Level: LevelPlacement}).OK)
	require.False(t, record())
	require.False(t, record(move, RebalancedMove{}))
	require.Empty(t, m.View().Rebalanced())

	for range MaxRebalanced + 1 {
		move.At = move.At.Add(time.Second)
		require.True(t, record(move))
	}
	before := m.View()
	move.Failed = true
	require.True(t, record(move))
	require.False(t, before.Rebalanced()[MaxRebalanced-1].Failed, "a view never changes")

	var snapshot bytes.Buffer
	require.NoError(t, m.View().Snapshot(&snapshot))
	m = New()
	require.NoError(t, m.Restore(&snapshot))
	kept := m.View().Rebalanced()
	require.EqualValues(t, 2, kept[0].At.Unix())
	require.Equal(t, []RebalancedMove{move}, kept[MaxRebalanced-1:])
}
