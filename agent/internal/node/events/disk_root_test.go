//go:build root

package events

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
)

func TestAFullDiskDelaysEventsAndThenDropsThem(t *testing.T) {
	for _, existing := range []bool{false, true} {
		t.Run(fmt.Sprint("existing file ", existing), func(t *testing.T) {
			dir := t.TempDir()
			agenttest.MountDisk(t, dir, 2*agenttest.MiB)
			path, filler := filepath.Join(dir, "history"), filepath.Join(dir, "filler")
			if existing {
				require.NoError(t, open(t, path).Close())
			}
			require.Error(t, os.WriteFile(filler, make([]byte, 3*agenttest.MiB), 0o600))

			l := open(t, path)
			note(l, "web", "kept in memory")
			for i := range 1000 {
				note(l, fmt.Sprint("pod-", i), strings.Repeat("x", 900))
			}
			require.ErrorContains(t, l.Flush(), "no space left")
			require.Equal(t, []string{"kept in memory"}, messages(l, "web"))
			require.Empty(t, messages(l, "pod-999"))
			require.Contains(t, l.Read(&droverv1.ReadHistoryRequest{}).GetProblem(), "no space left")

			require.NoError(t, os.Remove(filler))
			require.NoError(t, l.Flush())
			require.NoError(t, l.Close())
			l = open(t, path)
			require.Equal(t, []string{"kept in memory"}, messages(l, "web"))
			require.Regexp(t, `^\d+ events and moves were dropped`, l.Latest("ams", "EventsDropped").GetMessage())
		})
	}
}
