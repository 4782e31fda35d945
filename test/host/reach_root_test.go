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
	for _, c := range []struct{ rules, reason string }{
		{"type filter hook input priority 0; udp dport 4789 drop;", "open UDP port 4789 between the nodes"},
		{"type filter hook output priority 0; udp dport 4789 drop;", "pod traffic does not pass between it and ams"},
	} {
		m.inSite(t, "fra", "nft 'table ip blocked { chain in { "+c.rules+" }; }'")
		_, stderr, exit := m.drover(t, "ams", "migrate", pod.Name, "--to", "fra")
		m.inSite(t, "fra", "nft delete table ip blocked")
		require.Equal(t, 6, exit, stderr)
		require.Contains(t, stderr, c.reason)
		require.Equal(t, []string{"ams"}, m.copies(t, pod.UID))
	}
	_, err := m.migrate(t.Context(), t, "ams", pod.Name, "fra")
	require.NoError(t, err)
	m.requireCounting(t, counter)
	m.requireUnharmed(t, counter)
}
