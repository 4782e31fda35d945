package migrate

import (
	"context"
	"time"

	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// Leases gives access to this node's lease. The node needs one to run pods that other nodes may take over.
type Leases interface {
	// Lease returns the most recently granted lease, or the zero Lease.
	Lease() state.Lease
	// WatchLease signals that Lease may have changed, until ctx ends.
	WatchLease(ctx context.Context) <-chan struct{}
	// Clock reads the two clocks by which leases expire.
	Clock() (boot time.Duration, wall time.Time)
}

// leaseState is what a driver has told its machine about the lease.
type leaseState struct {
	valid bool
	lease state.Lease // the lease last seen
	over  *time.Timer // fires when it expires
}

func newLeaseState() leaseState {
	t := leaseState{over: time.NewTimer(time.Hour)}
	t.over.Stop()
	return t
}

// watchLease returns a channel that signals possible changes of the lease, or nil if the pod needs none.
func (d *driver) watchLease(ctx context.Context) <-chan struct{} {
	if !d.leased() {
		return nil
	}
	return d.Leases.WatchLease(ctx)
}

func (d *driver) leased() bool { return d.Leases != nil && d.plan.Pod.NeedsLease() }

// observeLease tells the machine when a lease is gained or lost. It also reports a new lease if the previous one had
// expired before the renewal was requested. It runs before every other input, because this host may have been
// suspended.
func (d *driver) observeLease() {
	if !d.leased() {
		return
	}
	l := d.Leases.Lease()
	boot, wall := d.Leases.Clock()
	valid := l.Valid(boot, wall, d.Ledger.View().Index())
	unbroken := valid && d.leaseState.valid && d.leaseState.lease.Left(l.Boot, l.Wall) > 0
	told := d.leaseState.valid
	d.leaseState.valid, d.leaseState.lease = valid, l
	if valid {
		d.leaseState.over.Reset(l.Left(boot, wall))
	}
	if valid != told || valid && !unbroken {
		d.feed(event{in: decide.Lease{Valid: valid}})
	}
}
