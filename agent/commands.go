package agent

import (
	"context"
	"io"
	"log/slog"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/drills"
	"github.com/drover-mesh/drover/agent/internal/drills/faults"
	"github.com/drover-mesh/drover/agent/internal/drills/witness"
	"github.com/drover-mesh/drover/agent/internal/network/dns"
	"github.com/drover-mesh/drover/agent/internal/server/reset"
	"github.com/drover-mesh/drover/agent/internal/transfer/sockets"
	"github.com/drover-mesh/drover/configs"
)

// Reset makes the host as it was before it had an agent: it ends the pods that are here, at once, and removes them with all of
// their files, the images, the named volumes, what the agent knew of the mesh, and the devices, routes, mounts and control groups
// that outlive an agent. The configuration, the identity, and the node's record in the mesh stay. It refuses while an agent runs. Done
// again it does nothing.
//
// Of what it can't remove it goes on to the rest; the error names all of it.
func Reset(ctx context.Context, c configs.Config, log *slog.Logger) error {
	return reset.Host(ctx, c, log)
}

// HaltDrill halts this node's drill while its agent is dead or paused. It returns nil if the node has seen no drill.
func HaltDrill(ctx context.Context, runDir string) (*droverv1.HaltDrillResponse, error) {
	return drills.HaltWithoutAgent(ctx, runDir)
}

// Leftovers names the pods that a Reset would end and remove.
func Leftovers(c configs.Config, log *slog.Logger) ([]string, error) { return reset.Leftovers(c, log) }

// Fault is the subcommand fault, which an agent runs for each fault of a drill.
func Fault(role, file string) error { return faults.Main(role, file) }

// Witness is the subcommand witness, which an agent runs to record when a drill's pod executes.
func Witness(dir string) error { return witness.Sample(dir) }

// Resolver is the subcommand resolver, which an agent runs to answer DNS queries.
func Resolver(ctx context.Context, lock string) error { return dns.Run(ctx, lock, "/etc/resolv.conf") }

// RestoreSockets is the subcommand restore-sockets, which an agent runs to recreate the unix sockets between a pod's containers.
// in and out are the pipes to that agent.
func RestoreSockets(in io.Reader, out io.Writer) error { return sockets.Help(in, out) }
