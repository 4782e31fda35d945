package fencing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/fence"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

// fencedHost is node fra of agenttest.ThreeNodes, with fake fences, egress filter, cgroups and clock.
type fencedHost struct {
	*Enforcer
	t         *testing.T
	mesh      *agenttest.Leader
	now       fence.Instant
	lease     state.Lease
	live      []string
	frozen    map[string]bool
	stale     string         // the UID of a pod whose local copy is stale
	fences    []*fakeFence   // every fence started or found
	left      []fenceProcess // fences of an earlier agent
	noCgroup  string         // the UID of a pod whose cgroup can't be created
	startErr  error          // returned when a fence is started
	filterErr error
	actions   []string
}

func newFencedHost(t *testing.T, leased ...string) *fencedHost {
	h := &fencedHost{t: t, mesh: agenttest.ThreeNodes(t, leased...), now: fence.Instant{Boot: time.Hour, Wall: int64(30 * time.Hour)}, frozen: map[string]bool{}}
	h.Enforcer = &Enforcer{
		node: "fra", version: "v2", leases: h, pods: h, egress: h, log: slog.New(slog.DiscardHandler), fenced: map[string]bool{}, leaving: map[string]bool{}, expected: map[string]bool{},
		clock: func() fence.Instant { return h.now },
		find:  func() ([]fenceProcess, error) { return h.left, nil },
		start: func(context.Context) (fenceProcess, error) {
			if h.startErr != nil {
				return nil, h.startErr
			}
			h.note("start")
			return h.newFence("v2"), nil
		},
	}
	return h
}

func (h *fencedHost) note(format string, args ...any) {
	h.actions = append(h.actions, fmt.Sprintf(format, args...))
}

// events returns and clears the recorded actions.
func (h *fencedHost) events() string {
	s := strings.Join(h.actions, ", ")
	h.actions = nil
	return s
}

func (h *fencedHost) newFence(version string) *fakeFence {
	g := &fakeFence{host: h, id: len(h.fences) + 1, gone: make(chan struct{}), status: fence.Status{Version: version, Pid: 1}}
	h.fences = append(h.fences, g)
	return g
}

// renew grants the node a lease of 6 s from now.
func (h *fencedHost) renew() {
	h.lease = state.Lease{Term: 3, Index: h.View().Index(), Duration: 6 * time.Second, Boot: h.now.Boot, Wall: time.Unix(0, h.now.Wall)}
}

func (h *fencedHost) advance(d time.Duration) {
	h.now = fence.Instant{Boot: h.now.Boot + d, Wall: h.now.Wall + int64(d)}
}

func (h *fencedHost) pod(name string) state.Pod {
	p, ok := h.View().Pod(name)
	require.True(h.t, ok)
	return p
}

// These methods implement leases.

func (h *fencedHost) View() state.View { return h.mesh.Machine.View() }

func (h *fencedHost) Lease() state.Lease { return h.lease }

func (h *fencedHost) LeaseProblem() error { return errors.New("the mesh has no leader") }

func (h *fencedHost) Watch(context.Context) <-chan struct{} { return nil }

func (h *fencedHost) WatchLease(ctx context.Context) <-chan struct{} { return ctx.Done() }

// These methods implement egressFilter.

func (h *fencedHost) Add(pod, _ string) error {
	if h.filterErr == nil {
		h.note("filter %s", pod)
	}
	return h.filterErr
}

func (h *fencedHost) Also(_ string, left time.Duration) error {
	h.note("let one more send for %v", left)
	return nil
}

func (h *fencedHost) Pass(devices []string, left time.Duration) error {
	h.note("let %d send for %v", len(devices), left)
	return nil
}

func (h *fencedHost) Remove(pod string) error { h.note("unfilter %s", pod); return nil }

func (h *fencedHost) Sweep() error { h.note("sweep"); return nil }

func (h *fencedHost) Try() error { return h.filterErr }

// These methods implement podCgroups.

func (h *fencedHost) Create(_ context.Context, uid string) (string, error) {
	if uid == h.noCgroup {
		return "", errors.New("no cgroup")
	}
	return "/" + uid, nil
}

func (h *fencedHost) Freeze(_ context.Context, uid string) error {
	h.note("agent freezes %s", uid)
	h.frozen[uid] = true
	return nil
}

func (h *fencedHost) Frozen(uid string) bool { return h.frozen[uid] }

func (h *fencedHost) Known(uid string) bool { return slices.Contains(h.live, uid) }

func (h *fencedHost) Stale(s state.Pod) bool { return s.UID == h.stale }

func (h *fencedHost) Live() ([]string, error) { return h.live, nil }

// fakeFence is a fence that records its calls. It freezes its pods when the test calls fire.
type fakeFence struct {
	host         *fencedHost
	id           int
	gone         chan struct{}
	status       fence.Status
	unresponsive bool
}

func (g *fakeFence) respond(format string, args ...any) (fence.Status, error) {
	if g.unresponsive {
		return fence.Status{}, errors.New("the fence has exited")
	}
	g.host.note("%d: "+format, append([]any{g.id}, args...)...)
	return g.status, nil
}

func (g *fakeFence) Hold(_ context.Context, uid string, _ ...string) (fence.Status, error) {
	if !slices.ContainsFunc(g.status.Pods, func(p fence.Held) bool { return p.UID == uid }) {
		g.status.Pods = append(g.status.Pods, fence.Held{UID: uid})
	}
	return g.respond("hold %s", uid)
}

func (g *fakeFence) Drop(_ context.Context, uid string) (fence.Status, error) {
	g.status.Pods = slices.DeleteFunc(slices.Clone(g.status.Pods), func(p fence.Held) bool { return p.UID == uid })
	return g.respond("drop %s", uid)
}

func (g *fakeFence) Lease(_ context.Context, end fence.Instant) (fence.Status, error) {
	g.status.Lease = end
	return g.respond("lease of %v", end.Left(g.host.now))
}

func (g *fakeFence) Thaw(_ context.Context, uid string) (fence.Status, error) {
	g.status.Pods = slices.Clone(g.status.Pods)
	for i := range g.status.Pods {
		if g.status.Pods[i].UID == uid {
			g.status.Pods[i] = fence.Held{UID: uid}
		}
	}
	delete(g.host.frozen, uid)
	return g.respond("thaw %s", uid)
}

func (g *fakeFence) Status(context.Context) (fence.Status, error) {
	if g.unresponsive {
		return fence.Status{}, errors.New("the fence has exited")
	}
	return g.status, nil
}

func (g *fakeFence) End(context.Context, bool) error { _, err := g.respond("end"); return err }

func (g *fakeFence) Gone() <-chan struct{} { return g.gone }

func (g *fakeFence) Kill() error { g.host.note("%d: killed", g.id); return nil }

func (g *fakeFence) Close() error { return nil }

// fire freezes all pods of the fence, as when the lease expires.
func (g *fakeFence) fire() {
	g.status.Pods = slices.Clone(g.status.Pods)
	for i := range g.status.Pods {
		g.status.Pods[i].Frozen, g.status.Pods[i].Since = true, g.host.now.Wall
	}
}
