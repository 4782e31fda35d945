package fencing

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/fence"
	"github.com/drover-mesh/drover/state"
)

func TestAllowedNeedsLeaseFenceAndEgressFilter(t *testing.T) {
	h := newFencedHost(t, "web")
	require.NoError(t, h.Allowed(t.Context(), h.pod("plain")), "the pod has no failover policy")
	require.Empty(t, h.events())

	err := h.Allowed(t.Context(), h.pod("web"))
	require.Equal(t, api.Unavailable, api.AsError(err).Code)
	require.ErrorContains(t, err, "running pod web: this node has no lease, and another may take the pod over: the mesh has no leader")
	require.Empty(t, h.events())

	h.renew()
	h.advance(time.Second)
	require.NoError(t, h.Allowed(t.Context(), h.pod("web")))
	require.Equal(t, "filter u-web, start, 1: lease of 5s, 1: hold u-web, let one more send for 5s", h.events())
	require.NoError(t, h.Allowed(t.Context(), h.pod("web")), "a restarted container may have a new cgroup")
	require.Equal(t, "filter u-web, 1: hold u-web, let one more send for 5s", h.events())

	h.advance(5 * time.Second)
	require.Error(t, h.Allowed(t.Context(), h.pod("web")), "the lease has expired")
	h.renew()
	h.lease.Index++
	require.Error(t, h.Allowed(t.Context(), h.pod("web")), "the view is older than the lease, and may miss a failover")
	require.Empty(t, h.events())
}

func TestHostThatCannotFenceRefusesPods(t *testing.T) {
	h := newFencedHost(t, "web")
	h.renew()
	h.filterErr = errors.New("this kernel's nftables can't")
	err := h.Allowed(t.Context(), h.pod("web"))
	require.Equal(t, api.FailedPrecondition, api.AsError(err).Code)
	require.ErrorContains(t, err, "it has a failover policy, and this host can't fence it: this kernel's nftables can't")
	require.Contains(t, api.AsError(err).Cure, "drover doctor")
	require.Empty(t, h.events(), "nothing was started")
	require.ErrorContains(t, h.Supported(), "can't")

	h.filterErr, h.startErr = nil, errors.New("no memory")
	require.ErrorContains(t, h.Allowed(t.Context(), h.pod("web")), "no memory")
	require.NoError(t, h.Allowed(t.Context(), h.pod("plain")))
}

// The node is partitioned and reconnects. The pod that it still owns resumes, and the one that failed over does not.
func TestOnlyOwnedPodsAreThawed(t *testing.T) {
	h := newFencedHost(t, "web", "db")
	h.renew()
	for _, name := range []string{"web", "db"} {
		require.NoError(t, h.Allowed(t.Context(), h.pod(name)))
		h.live = append(h.live, "u-"+name)
	}
	h.events()
	h.advance(7 * time.Second)
	h.fences[0].fire()
	require.NoError(t, h.reconcile(t.Context()))
	require.Empty(t, h.events(), "without a lease the agent does nothing")
	since, frozen := h.FrozenSince("u-web")
	require.True(t, frozen)
	require.Equal(t, time.Unix(0, h.now.Wall), since)

	r := h.mesh.Machine.Apply(state.Failover{UID: "u-db", Epoch: 1, From: "fra", To: "nyc", Term: 3, At: time.Unix(2000, 0), Reason: "lost"})
	require.True(t, r.OK, r.Reason)
	h.renew()
	require.NoError(t, h.reconcile(t.Context()))
	require.Equal(t, "1: lease of 6s, let 1 send for 6s, 1: thaw u-web", h.events())
	_, frozen = h.FrozenSince("u-web")
	require.False(t, frozen)
	_, frozen = h.FrozenSince("u-db")
	require.True(t, frozen, "another node owns it now")

	require.NoError(t, h.Without(t.Context(), "u-db", func() error {
		h.note("remove u-db")
		require.NoError(t, h.reconcile(t.Context()), "the pod is not fenced again during its removal")
		return nil
	}))
	require.Equal(t, "1: drop u-db, remove u-db, let 1 send for 6s, unfilter u-db", h.events())
}

// A pod has failed over to another node and back, and must restart here. Its earlier incarnation never resumes.
func TestStaleCopyStaysFrozen(t *testing.T) {
	h := newFencedHost(t, "web")
	h.renew()
	require.NoError(t, h.Allowed(t.Context(), h.pod("web")))
	h.live, h.stale = []string{"u-web"}, "u-web"
	h.advance(7 * time.Second)
	h.fences[0].fire()
	for _, c := range []state.Failover{{Epoch: 1, From: "fra", To: "nyc"}, {Epoch: 2, From: "nyc", To: "fra"}} {
		c.UID, c.Term, c.At = "u-web", 3, time.Unix(2000, 0)
		require.True(t, h.mesh.Machine.Apply(c).OK)
	}
	h.renew()
	h.events()
	require.NoError(t, h.reconcile(t.Context()))
	require.Equal(t, "1: lease of 6s, let 0 send for 6s", h.events(), "its egress stays blocked")
	h.stale = ""
	require.NoError(t, h.reconcile(t.Context()))
	require.Contains(t, h.events(), "thaw u-web")
}

func TestExitedFenceIsReplaced(t *testing.T) {
	h := newFencedHost(t, "web")
	h.renew()
	require.NoError(t, h.Allowed(t.Context(), h.pod("web")))
	h.live = []string{"u-web"}
	h.events()
	h.advance(time.Second)
	h.renew()
	h.fences[0].unresponsive = true
	require.ErrorContains(t, h.reconcile(t.Context()), "the fence has exited")
	close(h.fences[0].gone)
	require.Equal(t, "1: killed", h.events(), "left running, it would freeze its pods")
	h.renew()
	require.NoError(t, h.reconcile(t.Context()))
	h.abandonIfExited()
	require.Equal(t, "start, 2: lease of 6s, 2: hold u-web, let 1 send for 6s", h.events())

	// If no fence can be started, the agent freezes the pods.
	close(h.fences[1].gone)
	h.abandonIfExited()
	h.events()
	h.startErr = errors.New("no memory")
	require.ErrorContains(t, h.reconcile(t.Context()), "no memory")
	require.Equal(t, "agent freezes u-web", h.events())
	h.startErr = nil
	require.NoError(t, h.reconcile(t.Context()))
	require.Equal(t, "start, 3: lease of 6s, 3: hold u-web, let 1 send for 6s, 3: thaw u-web", h.events())
}

// The agent and the fence were both killed, and pods kept running. Without a lease, the new fence freezes them.
func TestUnfencedPodsAreAdopted(t *testing.T) {
	h := newFencedHost(t, "web")
	h.live = []string{"u-web", "u-coming"}
	h.gated = func(uid string) bool { return uid == "u-coming" }
	require.NoError(t, h.Resume(t.Context()))
	require.NoError(t, h.reconcile(t.Context()))
	require.Equal(t, "start, 1: hold u-web, filter u-web", h.events())
	h.fences[0].fire()
	h.renew()
	require.NoError(t, h.reconcile(t.Context()))
	require.Equal(t, "1: lease of 6s, let 1 send for 6s, 1: thaw u-web", h.events())
}

func TestOnlyUnfenceablePodIsFrozen(t *testing.T) {
	h := newFencedHost(t, "web", "db")
	h.live, h.noCgroup = []string{"u-db", "u-web"}, "u-db"
	h.renew()
	require.ErrorContains(t, h.reconcile(t.Context()), "no cgroup")
	require.Equal(t, "start, 1: lease of 6s, agent freezes u-db, 1: hold u-web, filter u-web, let 1 send for 6s", h.events())
	h.noCgroup = ""
	require.NoError(t, h.reconcile(t.Context()))
	require.Equal(t, "1: hold u-db, filter u-db, let 2 send for 6s, 1: thaw u-db", h.events())
}

func TestResumeTakesOverFence(t *testing.T) {
	h := newFencedHost(t, "web")
	h.live = []string{"u-web"}
	before := h.newFence("v2")
	before.status.Pods = []fence.Held{{UID: "u-web"}, {UID: "u-removed"}}
	h.left = []fenceProcess{before}
	require.NoError(t, h.Resume(t.Context()))
	require.NoError(t, h.reconcile(t.Context()))
	require.Equal(t, "1: drop u-removed", h.events(), "the fence keeps its current lease")
	h.renew()
	require.NoError(t, h.reconcile(t.Context()))
	require.Equal(t, "1: lease of 6s, let 1 send for 6s", h.events())
}

func TestResumeReplacesFenceOfOtherVersion(t *testing.T) {
	h := newFencedHost(t, "web", "db")
	h.live = []string{"u-web", "u-db"}
	old := h.newFence("v1")
	old.status.Pods = []fence.Held{{UID: "u-web"}, {UID: "u-db"}}
	h.left = []fenceProcess{old}
	h.renew()
	require.NoError(t, h.Resume(t.Context()))
	require.Equal(t, "start, 2: lease of 6s, 2: hold u-db, 2: hold u-web, 1: end", h.events())

	// If no new fence can be started, the old one stays.
	h = newFencedHost(t, "web")
	h.live, h.startErr = []string{"u-web"}, errors.New("no memory")
	old = h.newFence("v1")
	old.status.Pods = []fence.Held{{UID: "u-web"}}
	h.left = []fenceProcess{old}
	require.ErrorContains(t, h.Resume(t.Context()), "no memory")
	require.Empty(t, h.events())
}

// A fence is started for an incoming pod, and stopped again if the pod does not arrive.
func TestExpectStartsFenceEarly(t *testing.T) {
	h := newFencedHost(t, "web")
	require.NoError(t, h.Expect(t.Context(), h.pod("plain")))
	require.Empty(t, h.events())
	require.NoError(t, h.Expect(t.Context(), h.pod("web")))
	require.Equal(t, "filter u-web, start", h.events())
	h.renew()
	require.NoError(t, h.reconcile(t.Context()))
	require.Equal(t, "1: lease of 6s, let 0 send for 6s", h.events())
	require.NoError(t, h.Allowed(t.Context(), h.pod("web")))
	require.Equal(t, "filter u-web, 1: hold u-web, let one more send for 6s", h.events())

	h = newFencedHost(t, "web")
	require.NoError(t, h.Expect(t.Context(), h.pod("web")))
	require.NoError(t, h.Without(t.Context(), "u-web", func() error { return nil }))
	h.events()
	require.NoError(t, h.reconcile(t.Context()))
	require.Equal(t, "1: end, sweep", h.events())
}

func TestFenceStopsWithLastPod(t *testing.T) {
	h := newFencedHost(t, "web")
	h.renew()
	require.NoError(t, h.Allowed(t.Context(), h.pod("web")))
	h.live = []string{"u-web"}
	h.events()
	require.NoError(t, h.Without(t.Context(), "u-web", func() error { h.live = nil; return nil }))
	require.NoError(t, h.reconcile(t.Context()))
	require.Equal(t, "1: drop u-web, unfilter u-web, 1: end, sweep", h.events())
	require.NoError(t, h.reconcile(t.Context()))
	require.Empty(t, h.events())
}

func TestAwaitNeedsLease(t *testing.T) {
	h := newFencedHost(t, "web")
	err := h.Await(t.Context(), h.pod("web"), time.Millisecond)
	require.Equal(t, api.Unavailable, api.AsError(err).Code)
	h.renew()
	require.NoError(t, h.Await(t.Context(), h.pod("web"), time.Millisecond))
}

func TestAFenceMayStartSlowlyWhileNoPodNeedsIt(t *testing.T) {
	for _, live := range [][]string{nil, {"other"}} {
		for _, incoming := range []bool{true, false} {
			h := newFencedHost(t, "db")
			h.live = live
			h.renew()
			limited := false
			h.start = func(ctx context.Context) (fenceProcess, error) {
				_, limited = ctx.Deadline()
				return h.newFence("v2"), nil
			}
			if incoming {
				require.NoError(t, h.Expect(t.Context(), h.pod("db")))
			} else {
				require.NoError(t, h.Await(t.Context(), h.pod("db"), time.Minute))
			}
			require.Equal(t, live != nil, limited, "running: %v, incoming: %v", live, incoming)
		}
	}
}

func TestALeaseThatEndsWhileTheFenceStartsAdmitsNoPod(t *testing.T) {
	h := newFencedHost(t, "db")
	h.renew()
	h.start = func(context.Context) (fenceProcess, error) {
		late := h.clock()
		late.Boot += time.Hour
		h.clock = func() fence.Instant { return late }
		return h.newFence("v2"), nil
	}
	require.ErrorContains(t, h.Allowed(t.Context(), h.pod("db")), "this node has no lease")
}

func TestAFenceThatNeverStartedLeavesNoFilter(t *testing.T) {
	h := newFencedHost(t, "db")
	h.startErr = errors.New("too slow")
	db := h.pod("db")
	require.ErrorIs(t, h.Expect(t.Context(), db), h.startErr)
	require.NoError(t, h.Without(t.Context(), db.UID, func() error { return nil }))
	h.events()
	for _, want := range []string{"sweep", ""} {
		require.NoError(t, h.reconcile(t.Context()))
		require.Equal(t, want, h.events())
	}
}
