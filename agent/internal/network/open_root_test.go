//go:build root

package network

import (
	"bytes"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
)

func TestTheStartTellsOfOthersInThePodsNetwork(t *testing.T) {
	agenttest.OnBareHost(t, func() {
		var told bytes.Buffer
		log := slog.New(slog.NewTextHandler(&told, nil))
		agenttest.Run(t, "ip", "link", "add", "podman0", "type", "bridge")
		agenttest.Run(t, "ip", "address", "add", "10.88.0.1/16", "dev", "podman0")
		warnOfOverlap(log, netip.MustParsePrefix("10.89.0.0/16"), netip.Prefix{})
		assert.Empty(t, told.String())
		warnOfOverlap(log, netip.MustParsePrefix("10.88.0.0/16"), netip.Prefix{})
		assert.Equal(t, 1, strings.Count(told.String(), "the address 10.88.0.1/16 of podman0"), told.String())
	})
}
