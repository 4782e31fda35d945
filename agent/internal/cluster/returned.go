package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state"
)

// setAsideWait is how long a move waits for a node that has returned. That takes a second, unless it must copy files to another disk.
const setAsideWait = 10 * time.Second

// AwaitSetAside returns the view for choosing a move's target. It first waits until the node or site has set aside the files that
// a failover of the pod left there. If that takes too long, the scheduler refuses the node and says why.
func AwaitSetAside(ctx context.Context, s State, p state.Pod, to string, ready Readiness) state.View {
	ctx, cancel := context.WithTimeout(ctx, setAsideWait)
	defer cancel()
	for changes := s.Watch(ctx); ; {
		v := s.View()
		pending := slices.ContainsFunc(v.Copies(), func(c state.Copy) bool {
			n, _ := v.Node(c.Node)
			its := c.UID == p.UID || slices.Contains(p.Needs.Volumes, c.Volume)
			return c.Pending && its && (n.Name == to || n.Site == to) && ready(n.Name) == ""
		})
		if !pending {
			return v
		}
		select {
		case <-changes:
		case <-ctx.Done():
			return v
		}
	}
}
