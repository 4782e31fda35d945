package quorum

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func TestDefaultLeaseIsSafeUpTo200ms(t *testing.T) {
	require.Equal(t, state.DefaultLease, SafeLease(200*time.Millisecond))
	require.Greater(t, SafeLease(201*time.Millisecond), state.DefaultLease)
}

// Raft's timeouts are random, and some elections have a split vote. So the test asks only that each outcome recurs.
func TestSafeLeaseOutlastsAnElection(t *testing.T) {
	const rtt = 600 * time.Millisecond
	for lease, want := range map[time.Duration]bool{state.DefaultLease: false, SafeLease(rtt): true} {
		for seen, tries := 0, 0; seen < 3; tries++ {
			require.Less(t, tries, 20, "a lease of %s was kept = %t in only %d elections", lease, want, seen)
			synctest.Test(t, func(t *testing.T) {
				if keepsLease(t, rtt, lease) == want {
					seen++
				}
			})
		}
	}
}

// keepsLease cuts off the leader just before a follower's renewal is due, and reports whether the follower gets its next lease
// before the last one expires.
func keepsLease(t *testing.T, rtt, lease time.Duration) bool {
	m := emptyMesh(t, rtt/2, wan(), servers...)
	for _, s := range servers {
		m.leases[s] = lease
		m.open(s)
	}
	leader := m.leader(servers...)
	m.bootstrap(leader)
	pod := create("guarded", "u-2")
	pod.Node, pod.Failover = others(leader)[0], state.FailoverRestart
	require.True(t, m.propose(leader, pod).OK)
	q := m.nodes[pod.Node]
	require.Eventually(t, func() bool { return q.Lease().Duration > 0 }, time.Minute, lookEvery)

	last := q.Lease()
	<-time.After(time.Until(last.Wall.Add(state.RenewEvery(lease) - time.Millisecond)))
	m.net.isolate(leader, m.names(), true)
	<-time.After(time.Until(last.Wall.Add(lease)))
	return q.Lease().Term > last.Term
}
