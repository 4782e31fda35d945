package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// Lease durations. The lease is about half of the time from the loss of a host to the restart of its pods. A longer lease lets
// pods run through longer partitions.
const (
	DefaultLease = 6 * time.Second
	MinLease     = 2 * time.Second
	MaxLease     = time.Minute
)

// CheckLease returns an error unless d is a valid lease duration.
func CheckLease(d time.Duration) error {
	if d < MinLease || d > MaxLease {
		return fmt.Errorf("a lease of %s is not between %s and %s", d, MinLease, MaxLease)
	}
	return nil
}

// FenceBound is the longest that the fence may take to freeze a pod after its lease has expired.
const FenceBound = time.Second

// drift is how far the clocks of two hosts may diverge during one lease.
func drift(lease time.Duration) time.Duration { return lease / 10 }

// TakeOverAfter is how long after a node's last renewal its pods are certain to be fenced, allowing for clock drift.
func TakeOverAfter(lease time.Duration) time.Duration { return lease + drift(lease) + FenceBound }

// RenewEvery is how often a node renews its lease, so that it has three attempts per lease.
func RenewEvery(lease time.Duration) time.Duration { return lease / 3 }

// A Lease lets a node run those of its pods that could be failed over (see [Pod.Failover]). The leader grants it, outside the
// log. It starts when the node sent the request, so it never ends later than the leader assumes. The zero Lease has expired.
type Lease struct {
	// Term is the leader's term, see [Reign].
	Term uint64
	// Index is the index that the node's view must reach, so that it has seen every failover before this lease.
	Index uint64
	// Duration counts from when the request was sent.
	Duration time.Duration
	// Boot and Wall are when the request was sent, on two of the node's clocks. Boot is CLOCK_BOOTTIME, which counts suspend.
	// Wall is the time of day, which a hypervisor or operator corrects after a pause that no other clock noticed.
	Boot time.Duration
	Wall time.Time
}

// Left returns the shorter remaining time on the two clocks, or 0 if the lease has expired. [Lease.Valid] also checks the index.
//
// The lease also expires if the wall clock falls behind the boot clock by more than the drift, because a clock that was set back
// can't reveal a pause.
func (l Lease) Left(boot time.Duration, wall time.Time) time.Duration {
	byBoot := boot - l.Boot
	byWall := wall.Round(0).Sub(l.Wall.Round(0)) // without the monotonic reading
	if byBoot < 0 || byWall < byBoot-drift(l.Duration) {
		return 0
	}
	return max(0, l.Duration-max(byBoot, byWall))
}

// End returns when the lease expires on each of the two clocks.
func (l Lease) End() (boot time.Duration, wall time.Time) {
	return l.Boot + l.Duration, l.Wall.Round(0).Add(l.Duration)
}

// Valid reports whether the node may run its pods at that time, given the index of its view.
func (l Lease) Valid(boot time.Duration, wall time.Time, index uint64) bool {
	return index >= l.Index && l.Left(boot, wall) > 0
}

// NeedsLease reports whether the pod may run only while its node holds a lease.
func (p Pod) NeedsLease() bool { return p.Failover != FailoverNone }

// LeaseHolders returns the sorted names of the nodes that must hold a lease: the owner of each pod that needs one, and both ends
// of such a pod's migration. The target needs it to resume the pod, and the source to take it back. So does a node with volumes that
// would fail over, while it has no pod for them.
func (v View) LeaseHolders() []string {
	var nodes []string
	for node, u := range table.All(v.t.usage) {
		if u.leased > 0 {
			nodes = append(nodes, node)
		}
	}
	for _, pod := range v.awaitingPods() {
		nodes = append(nodes, pod.Node)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}
