package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state"
)

// setAsideWait is how long a move waits for a node that has returned. That takes a second, unless it must copy files to another disk.
const setAsideWait = 10 * time.Second

type awaiter interface {
	View() state.View
	Await(ctx context.Context, ok func(state.View) bool) (state.View, error)
}

// AwaitSetAside returns the view for choosing a move's target. It first waits until the node or site has set aside the files that
// a failover of the pod left there.
func AwaitSetAside(ctx context.Context, s awaiter, p state.Pod, to string, ready Readiness) state.View {
	ctx, cancel := context.WithTimeout(ctx, setAsideWait)
	defer cancel()
	v, err := s.Await(ctx, func(v state.View) bool {
		return !slices.ContainsFunc(v.Copies(), func(c state.Copy) bool {
			n, _ := v.Node(c.Node)
			return (n.Name == to || n.Site == to) && v.Obstructs(c, p.UID, p.Needs.Volumes) && ready(n.Name) == ""
		})
	})
	if err != nil {
		return s.View() // with which the scheduler refuses the node and says why
	}
	return v
}
