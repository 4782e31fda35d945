package peer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// A target returns buffered packets only to the source, and only after the move is aborted.
func TestRecallPacketsOnlyBySourceAfterAbort(t *testing.T) {
	s := newSite(t)
	_, err := s.peer("eve").RecallPackets(t.Context(), "m1")
	require.ErrorContains(t, err, "no move m1 from eve to fra")
	_, err = s.peer("ams").RecallPackets(t.Context(), "m1")
	require.Error(t, err, "the move is still in progress")
	require.Empty(t, s.calls)

	r, err := s.Propose(t.Context(), state.Abort{Migration: "m1"})
	require.NoError(t, err)
	require.True(t, r.OK, r.Reason)
	held, err := s.peer("ams").RecallPackets(t.Context(), "m1")
	require.NoError(t, err)
	want, err := s.handBack("u1", "ams")
	require.NoError(t, err)
	require.Equal(t, want, held)
	require.Equal(t, "hand back u1 to ams", s.calls[0])
}
