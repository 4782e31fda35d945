package workloads

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const (
	// askTimeout is how long a node may take to list its pods. Without an answer they are left alone.
	askTimeout = 5 * time.Second
	// lostAfter is how long a node is unreachable before Deployments add pods in place of its own.
	lostAfter = 2 * time.Minute
)

// observations are what the leader knows beyond the committed state.
type observations struct {
	now       time.Time
	pods      map[string]report    // by UID
	downSince map[string]time.Time // by node
}

// A report is what a pod's node says about it. It is zero if the node has not answered.
type report struct {
	api.Pod
	readySince time.Time // zero unless it is ready
}

func (s observations) down(node string) bool { return !s.downSince[node].IsZero() }

func (s observations) lost(node string) bool {
	return s.down(node) && s.now.Sub(s.downSince[node]) >= lostAfter
}

// observe asks the nodes that have pods of these workloads.
func (c *Controller) observe(ctx context.Context, workloads []state.Object, last observations, now time.Time) observations {
	v, ready := c.State.View(), c.Readiness()
	s := observations{now: now, pods: map[string]report{}, downSince: map[string]time.Time{}}
	hosts := map[string]bool{}
	for _, w := range workloads {
		for _, o := range v.ObjectsOwnedBy(w.Key()) {
			if p, ok := v.Pod(o.QualifiedName()); ok && !finished(o) {
				hosts[p.Node] = true
			}
		}
	}
	var up []string
	for _, n := range v.Nodes() {
		if ready(n.Name) != "" {
			s.downSince[n.Name] = cmp.Or(last.downSince[n.Name], s.now)
		} else if hosts[n.Name] {
			up = append(up, n.Name)
		}
	}
	answers := task.AskAll(ctx, up, task.Bounds{Timeout: askTimeout}, c.Nodes.Pods).Values() // the status names a node that gives no answer
	for _, p := range slices.Concat(answers...) {
		r, before := report{Pod: p}, last.pods[p.UID]
		switch {
		case p.Phase == api.PodMigrating && !before.readySince.IsZero(): // probes pause during a move
			r.readySince = before.readySince
		case v.FeatureLevel() >= state.LevelNetwork && !v.PodReady(p.UID): // Services must use it before it replaces another
		case p.Ready() && p.Restarts() == before.Restarts():
			r.readySince = cmp.Or(before.readySince, s.now)
		case p.Ready():
			r.readySince = s.now
		}
		s.pods[p.UID] = r
	}
	return s
}

func exited(c api.Container) bool { return c.State == string(pod.Exited) }
