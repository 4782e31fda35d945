//go:build root

package host

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The agents reach each other, so each step of the move would succeed.
func TestMoveThatWouldCutThePodOffIsRefused(t *testing.T) {
	m := begin(t)
	pod, counter := m.redis(t, "ams", 1<<16)
	onNyc, err := m.Dialer("nyc")(t.Context(), "tcp", pod.Address+":6379")
	require.NoError(t, err)
	defer onNyc.Close()
	for _, c := range []struct{ rules, reason string }{
		{"type filter hook input priority 0; udp dport 4789 drop;", "open UDP port 4789 between the nodes"},
		{"type filter hook output priority 0; udp dport 4789 drop;", "pod traffic does not pass between it and ams"},
		{"type filter hook forward priority 0; policy drop;", "its firewall (ip blocked in) drops packets forwarded to " + pod.Address},
		{"type filter hook input priority 0; ip saddr 10.77.3.1 udp dport 4789 drop;", "nyc (10.77.3.1), with which the pod has connections"},
		{"type filter hook input priority 0; ip saddr 10.77.3.1 meta length > 1400 udp dport 4789 drop;", "packets of 1450 bytes do not pass between it and nyc"},
	} {
		m.inSite(t, "fra", "nft 'table ip blocked { chain in { "+c.rules+" }; }'")
		_, stderr, exit := m.drover(t, "ams", "migrate", pod.Name, "--to", "fra")
		m.inSite(t, "fra", "nft delete table ip blocked")
		require.Equal(t, 6, exit, stderr)
		require.Contains(t, stderr, c.reason)
		require.Equal(t, []string{"ams"}, m.copies(t, pod.UID))
	}
	_, err = m.migrate(t.Context(), t, "ams", pod.Name, "fra")
	require.NoError(t, err)
	m.requireCounting(t, counter)
	m.requireUnharmed(t, counter)
}
