package agent

import (
	"io"

	"github.com/drover-mesh/drover/agent/internal/sockets"
)

// RestoreSockets is the subcommand restore-sockets, which an agent runs to recreate the unix sockets between a pod's containers.
// in and out are the pipes to that agent.
func RestoreSockets(in io.Reader, out io.Writer) error { return sockets.Help(in, out) }
