package cluster

import (
	"time"

	"github.com/drover-mesh/drover/agent/fence"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state/quorum"
)

// Leases is this node's lease, as moves look at it.
type Leases struct{ *quorum.Quorum }

// Clock implements [migrate.Leases].
func (Leases) Clock() (boot time.Duration, wall time.Time) { return Clocks() }

// Clocks reads the two clocks by which this node's lease expires, in the agent and in the fence alike.
func Clocks() (boot time.Duration, wall time.Time) {
	now := fence.Now()
	return now.Boot, time.Unix(0, now.Wall)
}

var _ migrate.Leases = Leases{}
