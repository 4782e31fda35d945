//go:build root

package host

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// A program has locked all of its memory, and the address space that it has only reserved. That is lazy as all other memory, takes no more room
// afterwards, and is locked again.
func TestLockedMemoryMoves(t *testing.T) {
	const size = 8 << 20
	m := begin(t)
	pod := m.memtouch(t, size, "-in=locked, -rate=500")
	program := m.dialMemtouch(t, pod, 7001)
	kibs := func(site, of string) (n int) {
		status, err := os.ReadFile("/proc/" + m.processes(t, site, pod.UID, "c0")[0] + "/status")
		require.NoError(t, err)
		_, rest, _ := strings.Cut(string(status), of+":")
		_, err = fmt.Sscan(rest, &n)
		require.NoError(t, err)
		return n
	}
	resident, locked := kibs("ams", "RssAnon"), kibs("ams", "VmLck")
	for _, c := range []struct {
		to, mode string
		rate     int64
	}{{"fra", "pre-copy", 0}, {"ams", "post-copy", 4 << 20}, {"fra", "stop-copy", 0}} {
		report, err := m.clients["ams"].Migrate(t.Context(), pod.Name, c.to, api.MoveOptions{Mode: c.mode, Bandwidth: c.rate}, &watcher{t: t})
		require.NoError(t, err, c.mode)
		t.Logf("%s: downtime %.0f ms, %d bytes sent, %d under the freeze", c.mode, report.DowntimeMS, report.BytesSent, report.FrozenBytes)
		requirePages(t, program, size>>12, c.mode)
		m.awaitSettled(t, pod.Name)
		require.Less(t, kibs(c.to, "RssAnon"), 2*resident, c.mode)
		require.InEpsilon(t, locked, kibs(c.to, "VmLck"), 0.1, c.mode)
		if c.mode == "post-copy" {
			require.Less(t, report.FrozenBytes, int64(size), "it follows")
			require.Less(t, report.BytesSent, int64(resident)<<10/2, "packed: most of it is zeros")
			require.Greater(t, report.TotalMS, 1000*float64(size)/float64(c.rate), "no faster than it may")
		}
	}
}
