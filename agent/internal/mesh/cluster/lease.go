package cluster

import (
	"time"

	"github.com/drover-mesh/drover/agent/fence"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state/quorum"
)

// Leases gives moves access to this node's lease.
type Leases struct{ *quorum.Quorum }

// Clock implements [migrate.Leases].
func (Leases) Clock() (boot time.Duration, wall time.Time) { return Clocks() }

// Clocks reads the boot and wall clocks. The agent and the fence both use them to expire the lease.
func Clocks() (boot time.Duration, wall time.Time) {
	now := fence.Now()
	return now.Boot, time.Unix(0, now.Wall)
}

var _ migrate.Leases = Leases{}
