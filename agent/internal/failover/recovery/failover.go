package recovery

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
)

// failoverInterval is how often the leader checks for lost nodes. A lease ends without a commit.
const failoverInterval = 500 * time.Millisecond

// leader is the part of a server that only works on the Raft leader; see [quorum.Quorum.FailOver].
type leader interface {
	FailOver(decide func(state.View, state.Loss) []state.Command) []quorum.Outcome
}

// failoverCounter keeps the metrics of failovers.
type failoverCounter interface {
	FailedOver(origin state.OriginKind)
	Stranded(pods int)
}

// Failovers runs on the leader, and assigns the pods of lost nodes to other nodes. [state.Failovers] makes the decisions.
type Failovers struct {
	Leader       leader
	Readiness    func() cluster.Readiness
	Measurer     *cluster.Measurer
	Counter      failoverCounter
	Events       *events.Log
	Log          *slog.Logger
	lastStranded string // the last logged reasons why pods are stranded
	waits        ownerWaits
}

// Run checks for lost nodes until ctx ends.
func (f *Failovers) Run(ctx context.Context) {
	task.Loop{Every: failoverInterval}.Run(ctx, func(context.Context) error { f.check(); return nil })
}

func (f *Failovers) check() {
	var stranded []state.Stranded
	earlier := f.waits
	f.waits = nil // unless a node is still lost
	outcomes := f.Leader.FailOver(func(v state.View, l state.Loss) (commands []state.Command) {
		l.Ready, l.Measured = f.Readiness(), f.Measurer.Cached() // a failover waits for no node
		l.ReadyForRestart = f.Measurer.ForArrivals(l.Ready)
		commands, stranded = state.Failovers(v, l)
		f.waits = earlier.next(l.Nodes, time.Now())
		commands, held := f.waits.hold(v, commands, time.Now())
		stranded = append(stranded, held...)
		return commands
	})
	for _, o := range outcomes {
		f.report(o)
	}
	f.Counter.Stranded(len(stranded))
	f.logStranded(stranded)
}

func (f *Failovers) report(o quorum.Outcome) {
	switch p := o.Result.Pod; {
	case o.Err != nil:
		f.Log.Warn("the outcome of a failover is not known yet", "command", o.Command, "err", o.Err)
	case !o.Result.OK:
		f.Log.Info("a failover was refused", "command", o.Command, "reason", o.Result.Reason)
	case o.Command.Kind() == state.KindFailoverUpdate:
		f.Counter.FailedOver(state.OriginImage)
		f.Log.Warn("a pod that was being replaced no longer waits for its node", "command", o.Command)
	case o.Command.Kind() == state.KindDisarm, o.Command.Kind() == state.KindAbort:
		f.Log.Warn("a move has lost one of its nodes, and the other now ends it", "command", o.Command)
	case p != nil && p.Origin != nil:
		f.Counter.FailedOver(p.Origin.Kind)
		f.Log.Warn("a pod is started elsewhere", "pod", p.Name, "from", p.Origin.From, "to", p.Node, "epoch", p.Origin.Epoch,
			"state", p.Origin.Kind, "move", p.Origin.Move, "reason", p.Origin.Reason, "lost", p.Origin.Lost)
	}
}

// logStranded logs which pods have nowhere to go, when that has changed.
func (f *Failovers) logStranded(stranded []state.Stranded) {
	all := make([]string, len(stranded))
	for i, pod := range stranded {
		all[i] = "pod " + pod.Pod + ": " + pod.Reason
		if !strings.Contains(f.lastStranded, all[i]) {
			f.Events.Emit(events.Event{Type: events.Warning, Reason: "FailoverBlocked", Pod: pod.Pod, Series: "stranded", Message: "its node is lost, and it can't start elsewhere yet: " + pod.Reason})
		}
	}
	now := strings.Join(all, "; ")
	if now != f.lastStranded && now != "" {
		f.Log.Error("pods of lost nodes can't be started elsewhere yet", "why", now)
	}
	f.lastStranded = now
}
