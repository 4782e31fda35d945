//go:build root

package host

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/workload"
)

// The connection that the host translates breaks in each move, so each gets a new one.
func TestWarningsReachTheUserOnEveryPath(t *testing.T) {
	m := begin(t)
	m.opened(t, "ams")
	pod := m.run(t, "ams", workload.Redis)
	address := map[string]netip.Addr{}
	for _, s := range m.Sites() {
		address[s.Name] = s.Address
		m.inSite(t, s.Name, fmt.Sprintf(
			"nft 'add table ip mine; add chain ip mine in { type nat hook prerouting priority dstnat; }; add rule ip mine in ip daddr %s tcp dport 7000 dnat to %s:6379'",
			s.Address, pod.Address))
		t.Cleanup(func() { m.inSite(t, s.Name, "nft delete table ip mine") })
	}
	connect := func(site string) (warning string) {
		eventually(t, "connecting through "+site, func() error {
			conn, err := m.Dialer(lab.ClientSite)(t.Context(), "tcp", net.JoinHostPort(address[site].String(), "7000"))
			if err == nil {
				t.Cleanup(func() { _ = conn.Close() })
			}
			return err
		})
		return site + " translates addresses (NAT)"
	}
	requireOnce := func(output, warning string) {
		t.Helper()
		require.Equal(t, 1, strings.Count(output, warning), output)
		require.Contains(t, output, "\n  warning: "+warning)
	}

	warning := connect("ams")
	requireOnce(m.do(t, "nyc", "node", "drain", "ams", "--dry-run"), warning)
	var planned api.DrainReport
	require.NoError(t, json.Unmarshal([]byte(m.do(t, "nyc", "node", "drain", "ams", "--dry-run", "-o", "json")), &planned))
	require.Contains(t, planned.Pods[0].Warnings, warning)
	requireOnce(m.do(t, "nyc", "node", "drain", "ams", "--to", "fra"), warning)

	warning = connect("fra")
	requireOnce(m.do(t, "ams", "migrate", "redis", "--to", "nyc"), warning)

	warning = connect("nyc")
	var report struct {
		ID       string   `json:"id"`
		Warnings []string `json:"warnings"`
	}
	require.NoError(t, json.Unmarshal([]byte(m.do(t, "ams", "migrate", "redis", "--to", "fra", "-o", "json")), &report))
	require.Len(t, report.Warnings, 1)
	require.Contains(t, report.Warnings[0], warning)

	all, err := m.clients["ams"].ListMigrations(t.Context()) // from the mesh's record: ams has no report of this move
	require.NoError(t, err)
	require.Equal(t, report.Warnings, all[len(all)-1].Warnings.List())
	require.Regexp(t, `\nWarning: +nyc translates addresses`, m.do(t, "ams", "migration", "get", report.ID))
}
