package doctor

import (
	"context"
	"fmt"

	"github.com/drover-mesh/drover/state"
)

// checkPort finds another user of the overlay's UDP ports, which would prevent creating the overlay.
func checkPort(_ context.Context, host Host, cfg Config) []Finding {
	if cfg.OverlayPort == 0 || cfg.Overlay == state.Routed {
		return nil
	}
	ports := fmt.Sprintf("UDP %d", cfg.OverlayPort)
	if cfg.Overlay == state.WireGuard {
		ports += fmt.Sprintf(" and %d", cfg.OverlayPort+1)
	}
	const fix = "ss -lnup; ip -d link # find what uses the port and move it, or change overlay.port in /etc/drover/agent.yaml on all nodes"
	return []Finding{findingFor(string(OverlayPort), "no pod can start on or move to this host without the port", ports, host.Try(OverlayPort, cfg), cfg.conflictLevel(), fix)}
}
