package workloads

import (
	"cmp"
	"context"
	"maps"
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

// observe finds out about the pods of these workloads. It asks a node only if its report is out of date, or before a workload with
// a pod there is changed: a node that has just died has reported nothing.
func (c *Controller) observe(ctx context.Context, workloads []state.Object, last observations, now time.Time) observations {
	v := c.State.View()
	listed, reported := map[string][]api.Pod{}, map[string]bool{}
	unreported := hostsOf(v, workloads)
	for node := range unreported {
		if pods, ok := c.reports.of(v, node); ok {
			listed[node], reported[node] = pods, true
			delete(unreported, node)
		}
	}
	s := c.ask(ctx, v, unreported, listed, last, now)
	confirm := hostsOf(v, slices.DeleteFunc(slices.Clone(workloads), func(o state.Object) bool {
		changes := plan(v, o, s).changes
		return len(changes.Put)+len(changes.Delete) == 0
	}))
	if maps.DeleteFunc(confirm, func(node string, _ bool) bool { return !reported[node] }); len(confirm) == 0 {
		return s
	}
	return c.ask(ctx, v, confirm, listed, last, now)
}

func hostsOf(v state.View, workloads []state.Object) map[string]bool {
	hosts := map[string]bool{}
	for _, w := range workloads {
		for _, o := range v.ObjectsOwnedBy(w.Key()) {
			if p, ok := v.Pod(o.QualifiedName()); ok && !finished(o) {
				hosts[p.Node] = true
			}
		}
	}
	return hosts
}

// ask adds the pods of hosts to listed, and returns the observations of all listed pods.
func (c *Controller) ask(ctx context.Context, v state.View, hosts map[string]bool, listed map[string][]api.Pod, last observations, now time.Time) observations {
	s, ready := observations{now: now, pods: map[string]report{}, downSince: map[string]time.Time{}}, c.Readiness()
	var up []string
	for _, n := range v.Nodes() {
		if ready(n.Name) != "" {
			s.downSince[n.Name] = cmp.Or(last.downSince[n.Name], s.now)
			delete(listed, n.Name)
		} else if hosts[n.Name] {
			up = append(up, n.Name)
		}
	}
	for _, a := range task.AskAll(ctx, up, task.Bounds{Timeout: askTimeout}, c.Nodes.Pods) { // the status names a node that gives no answer
		listed[a.Node] = a.Value
		c.reports.doubt(a.Node, a.Err != nil)
	}
	var pods []api.Pod
	for node, all := range listed {
		for _, p := range all {
			if placed, _ := v.PodByUID(p.UID); placed.Node == node { // a node speaks only for its own
				pods = append(pods, p)
			}
		}
	}
	for _, p := range pods {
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
