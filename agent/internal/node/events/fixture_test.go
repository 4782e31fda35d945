package events

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVersion1StillOpens(t *testing.T) {
	stored, err := os.ReadFile("../../../../test/upgrade/testdata/history/history-1")
	require.NoError(t, err)
	path := newPath(t)
	require.NoError(t, os.WriteFile(path, stored, 0o600))
	l := open(t, path)
	require.Equal(t, []string{"from ams", "from fra"}, messages(l, "web"))
	require.InDelta(t, 42, l.Report("m-1").DowntimeMS, 0)
	require.EqualValues(t, 7, l.Receive("fra", 0, nil, anyRecord))
	require.Len(t, l.Own(0), 2)
}
