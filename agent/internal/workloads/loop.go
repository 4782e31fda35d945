package workloads

import (
	"context"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// idleInterval is the longest time between two passes. Agents below [state.LevelWorkloads] don't report changes.
const idleInterval = 5 * time.Second

// runWorkloads is the workload controller.
func (c *Controller) runWorkloads(ctx context.Context) {
	var seen observations
	var workloads cluster.Memo[[]state.Object]
	var last time.Time // the end of the last pass that had workloads
	task.Loop{Wake: task.On(c.State.Watch(ctx), c.reports.changed.Watch(ctx))}.RunTimed(ctx, func(ctx context.Context) (time.Duration, error) {
		if !task.Sleep(ctx, pollInterval-time.Since(last)) {
			return 0, nil
		}
		all := workloads.Of(c.State.View(), workloadsOf)
		if len(all) == 0 || !c.leads() { // a new leader commits its term
			seen = observations{}
			return 0, nil
		}
		defer func() { last = time.Now() }()
		seen = c.observe(ctx, all, seen, time.Now())
		c.reconcile(ctx, seen)
		if slices.ContainsFunc(all, func(o state.Object) bool { return o.Status.Phase != Ready && !finished(o) }) {
			return pollInterval, nil
		}
		return idleInterval, nil
	})
}

func workloadsOf(v state.View) []state.Object {
	return slices.Concat(v.Objects(state.ObjectDaemonSet), v.Objects(state.ObjectStatefulSet), v.Objects(state.ObjectDeployment), v.Objects(state.ObjectJob))
}

// reconcile plans all workloads, and commits their changes together.
func (c *Controller) reconcile(ctx context.Context, seen observations) {
	v := c.State.View()
	var all state.ChangeObjects
	var happened []events.Event
	for _, o := range workloadsOf(v) {
		w := plan(v, o, seen)
		for i := range w.changes.Put {
			if put := &w.changes.Put[i]; put.UID == "" {
				put.UID = node.NewID()
			}
		}
		if len(w.changes.Put)+len(w.changes.Delete) > 0 {
			next, r := v.Try(w.changes)
			if !r.OK { // it must not hold up the other workloads
				w.status.Phase, w.status.Reason = Progressing, r.Reason
				w.changes, w.events = state.ChangeObjects{}, nil
			} else if _, exists := next.Object(o.Key()); exists {
				all.Put = append(all.Put, o) // changes nothing, but is refused if a user has changed the workload since
			}
			v = next
		}
		all.Delete, all.Put = append(all.Delete, w.changes.Delete...), append(all.Put, w.changes.Put...)
		all.Status = append(append(all.Status, w.changes.Status...), statusChange(o, w.status)...)
		happened = append(happened, w.events...)
	}
	if c.change(ctx, all) {
		for _, e := range happened {
			c.Events.Emit(e)
		}
	}
}
