//go:build root

package routing

import (
	"bytes"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
)

func TestWarnsOfOverlappingPodNetwork(t *testing.T) {
	agenttest.OnBareHost(t, func() {
		var logged bytes.Buffer
		log := slog.New(slog.NewTextHandler(&logged, nil))
		agenttest.Run(t, "ip", "link", "add", "podman0", "type", "bridge")
		agenttest.Run(t, "ip", "address", "add", "10.88.0.1/16", "dev", "podman0")
		warnOfOverlap(log, netip.MustParsePrefix("10.89.0.0/16"), netip.Prefix{})
		assert.Empty(t, logged.String())
		warnOfOverlap(log, netip.MustParsePrefix("10.88.0.0/16"), netip.Prefix{})
		assert.Equal(t, 1, strings.Count(logged.String(), "the address 10.88.0.1/16 of podman0"), logged.String())
	})
}
