//go:build root

package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A pod outgrows the diskLimit of its node, and notices nothing of it. That node takes no other pod, standby or checkpoint then, and says why.
func TestNodeOverItsDiskLimit(t *testing.T) {
	m := beginFresh(t, quotaName, 0) // the node could evict the layers that another test has left
	configure := func(script string) {
		m.inSite(t, "fra", script+" /etc/drover/agent.yaml")
		m.kill(t, "fra")
		m.awaitWholeWithin(context.WithoutCancel(t.Context()), t)
	}
	_, counter := m.redis(t, "fra", 1<<20)
	disk, err := m.clients["fra"].DiskUsage(t.Context(), "")
	require.NoError(t, err)
	limit := (disk.Used-disk.Kept)>>20 + 4
	configure(fmt.Sprintf("sed -i '$ a diskLimit: %dMiB'", limit))
	t.Cleanup(func() { configure("sed -i /^diskLimit/d") })

	m.do(t, "fra", "pod", "cp", m.file(t, "fra", "grown", bytes.Repeat([]byte("x"), 16<<20)), "redis:/tmp")
	require.Contains(t, m.do(t, "fra", "volume", "df"), "more than its diskLimit")
	refused := func(site string, args ...string) {
		t.Helper()
		out, errs, code := m.drover(t, site, args...)
		t.Log(out + errs)
		require.NotZero(t, code)
		require.Contains(t, out+errs, fmt.Sprintf("its diskLimit is %dMiB", limit))
		require.Contains(t, out+errs, "drover volume df --node fra")
	}
	refused("fra", "checkpoint", "create", "redis")
	_, err = m.migrate(t.Context(), t, "fra", "redis", "nyc")
	require.NoError(t, err, "nothing keeps it from leaving")
	refused("nyc", "migrate", "redis", "--to", "fra")
	m.do(t, "nyc", "pod", "replicate", "redis", "--to", "fra")
	eventually(t, "it says why it has no standby", func() error {
		p, err := m.clients["nyc"].GetPod(t.Context(), "redis")
		if err == nil && !strings.Contains(p.Standby.Problem, "diskLimit") {
			err = errors.New("it says: " + p.Standby.Problem)
		}
		return err
	})
	m.requireUnharmed(t, counter)
}
