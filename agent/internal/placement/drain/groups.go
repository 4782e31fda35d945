package drain

import (
	"context"
	"slices"
	"sync"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/state"
)

// nodeGroups forms the groups of a node's drain or undrain. Without a plan, it does so when a pod's turn comes.
type nodeGroups struct {
	view    func() state.View
	request func() state.Request
	mover   groupMover

	drain   *drain
	members map[string]nodeMember // by UID; guarded by drain.plannedMu
}

type nodeMember struct {
	target string
	move   func() (api.GroupReport, error) // moves the whole group, once
}

// extend makes a drain move the pods that require each other as groups, until moving ends.
func (g *nodeGroups) extend(moving context.Context, d *drain, dryRun bool) {
	g.drain, g.members = d, map[string]nodeMember{}
	choose, move := d.choose, d.move
	d.next = func(free []state.Pod, running map[string]bool) []state.Pod {
		return g.next(moving, free, d.parallel-len(running))
	}
	d.choose = func(p state.Pod, planned, refused map[string]string) (string, *api.Error) {
		if dryRun && planned[p.UID] == "" {
			free, _ := d.pods()
			g.form(moving, p, free)
		}
		if m, ok := g.members[p.UID]; ok && len(refused) == 0 {
			return m.target, nil
		}
		return choose(p, planned, refused)
	}
	d.move = func(ctx context.Context, p state.Pod, target string, progress api.Progress) (api.Report, bool, error) {
		d.plannedMu.Lock()
		m, ok := g.members[p.UID]
		d.plannedMu.Unlock()
		if !ok {
			return move(ctx, p, target, progress)
		}
		report, err := m.move()
		moved, err := group.Result(report, p.Name, err)
		return moved, false, err
	}
}

// next returns the pods to start. A group may exceed the room that is left.
func (g *nodeGroups) next(ctx context.Context, free []state.Pod, room int) (start []state.Pod) {
	g.drain.plannedMu.Lock()
	defer g.drain.plannedMu.Unlock()
	for len(free) > 0 && len(start) < room {
		start = append(start, g.form(ctx, free[0], free)...)
		free = slices.DeleteFunc(slices.Clone(free[1:]), func(p state.Pod) bool { return g.members[p.UID].target != "" })
	}
	return start
}

// form plans a group for p if it needs one, and returns its pods, or else only p.
func (g *nodeGroups) form(ctx context.Context, p state.Pod, free []state.Pod) (pods []state.Pod) {
	r := g.request()
	r.Planned = g.drain.planned
	free = slices.DeleteFunc(slices.Clone(free), func(p state.Pod) bool { return r.Planned[p.UID] != "" })
	members := group.Together(g.view(), p, free, r)
	if members == nil {
		return []state.Pod{p}
	}
	move := sync.OnceValues(func() (api.GroupReport, error) {
		return g.mover.Move(ctx, members, api.MoveOptions{}, func(pod string) api.Progress { return podProgress{g.drain, pod} })
	})
	for _, m := range members {
		g.members[m.Pod.UID], g.drain.planned[m.Pod.UID] = nodeMember{m.Target, move}, m.Target
		pods = append(pods, m.Pod)
	}
	return pods
}

func (dr *Drainer) groups(r state.Request) *nodeGroups {
	return &nodeGroups{
		view: dr.Quorum.View, mover: &group.Coordinator{Dispatch: dr.Dispatch, Proposer: dr.Proposer},
		request: func() state.Request {
			r.Ready, r.Measured = dr.Measurer.ForArrivals(dr.Readiness()), dr.Measurer.Cached()
			return r
		},
	}
}
