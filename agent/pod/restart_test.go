package pod

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStoredRestart(t *testing.T) {
	exited := time.Date(2026, 12, 1, 10, 0, 0, 0, time.UTC)
	want := LastRestart{At: exited.Add(10 * time.Second), BackOff: 10 * time.Second, ExitCode: 137, Exited: exited}
	stored := containerPaths{bundle: "testdata"}
	require.Equal(t, want, stored.readRestart(3))
	require.Zero(t, stored.readRestart(4), "an older release has restarted the container since")

	written := containerPaths{bundle: t.TempDir()}
	require.NoError(t, written.writeRestart(3, want))
	require.Equal(t, want, written.readRestart(3))
	require.NoError(t, os.Truncate(written.restart(), 20))
	require.Zero(t, written.readRestart(3), "a power loss has damaged the file")
}

func TestTheMarkOfAReportedExitLastsUntilTheNextStart(t *testing.T) {
	require.FileExists(t, containerPaths{bundle: "testdata"}.reported())

	p := containerPaths{bundle: t.TempDir(), exit: t.TempDir() + "/exit"}
	require.NoError(t, p.writeHistory(ContainerRecord{Starts: 1, Ended: true, ExitReported: true}))
	require.FileExists(t, p.reported())
	require.NoError(t, p.writeHistory(ContainerRecord{Starts: 1}))
	require.NoFileExists(t, p.reported())
}
