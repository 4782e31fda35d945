// Package alarms moves pods off a node before it fails. Each node's [Watcher] commits alarms, and one server's [Responder] gives
// the pods that opt in standbys and then moves them. Samples never enter the log.
package alarms

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// Watcher raises and ends this node's alarms.
type Watcher struct {
	Node     string
	Config   configs.Health
	Sensors  Sensors
	Proposer *cluster.Proposer
	Emit     func(events.Event)
	Log      *slog.Logger
}

// Run watches until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	if w.Config.Watch && len(w.Sensors.Read().Stalls) == 0 {
		w.Log.Info("pressure stalls are not watched, because the kernel does not report them: boot it with psi=1")
	}
	var hooks sync.WaitGroup
	defer hooks.Wait()
	hooks.Go(func() { w.runHooks(ctx) })

	d := detector{node: w.Node, sensors: w.Sensors, drainWithin: time.Duration(w.Config.DrainWithin)}
	standbys := standbyWatch{node: w.Node}
	for task.Sleep(ctx, task.Align(sampleEvery)) {
		v := w.Proposer.View()
		alarms := standbys.sample(time.Now(), v)
		if w.Config.Watch {
			alarms = append(alarms, d.sample(time.Now(), v, slices.DeleteFunc(w.current(state.FromWatch), named(staleStandby)))...)
		}
		w.publish(ctx, state.FromWatch, alarms)
	}
}

// runHooks also runs without a hook, to end the alarms of one that was removed.
func (w *Watcher) runHooks(ctx context.Context) {
	var warned time.Time
	for task.Sleep(ctx, max(time.Duration(w.Config.HookEvery), time.Second)) {
		if w.Config.Hook == "" {
			w.publish(ctx, state.FromHook, nil)
		} else if alarms, err := runHook(ctx, w.Config.Hook); err == nil {
			for i, a := range alarms {
				alarms[i].Urgent = a.Urgent || due(a, time.Now(), w.Config)
			}
			w.publish(ctx, state.FromHook, alarms)
		} else if ctx.Err() == nil && time.Since(warned) > quietTime {
			warned = time.Now()
			w.Log.Warn("running the health hook", "err", err)
			w.Emit(events.Event{Type: events.Warning, Reason: "HealthHookFailed", Message: err.Error(), Series: "hook"})
		}
	}
}

func (w *Watcher) current(source state.AlarmSource) []state.Alarm {
	n, _ := w.Proposer.View().Node(w.Node)
	return slices.DeleteFunc(slices.Clone(n.Alarms), func(a state.Alarm) bool { return a.Source != source })
}

// publish commits the alarms of a source that have begun, ended or changed their urgency.
func (w *Watcher) publish(ctx context.Context, source state.AlarmSource, alarms []state.Alarm) {
	if w.Proposer.View().FeatureLevel() < state.LevelPlacement {
		return
	}
	var changes []state.SetAlarm
	current := w.current(source)
	for _, a := range alarms { // first, so that the node doesn't look healthy in between
		if i := slices.IndexFunc(current, named(a.Name)); i < 0 || current[i].Urgent != a.Urgent ||
			source == state.FromWatch && a.Name == staleStandby && current[i].Message != a.Message {
			a.Source, a.Since = source, time.Now()
			changes = append(changes, state.SetAlarm{Node: w.Node, Alarm: a})
		}
	}
	for _, a := range current {
		if !slices.ContainsFunc(alarms, named(a.Name)) {
			changes = append(changes, state.SetAlarm{Node: w.Node, Alarm: a, Clear: true})
		}
	}
	for _, c := range changes {
		if err := w.Proposer.Change(ctx, "reporting an alarm", c); err == nil {
			w.Emit(alarmEvent(c))
		} else if ctx.Err() == nil {
			w.Log.Warn("reporting an alarm", "alarm", c.Alarm.String(), "err", err)
		}
	}
}

func alarmEvent(c state.SetAlarm) events.Event {
	if c.Clear {
		return events.Event{Type: events.Normal, Reason: "AlarmEnded", Node: c.Node, Message: c.Alarm.Name}
	}
	return events.Event{Type: events.Warning, Reason: "Alarm", Node: c.Node, Message: c.Alarm.String()}
}
