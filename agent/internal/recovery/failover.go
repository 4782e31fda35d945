package recovery

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
)

// failoverInterval is how often the leader looks for nodes that it has to give up.
const failoverInterval = 500 * time.Millisecond

// leader is what a server can do while it leads; see [quorum.Quorum.FailOver].
type leader interface {
	FailOver(decide func(state.View, state.Loss) []state.Command) []quorum.Outcome
}

// Failovers starts pods of lost nodes elsewhere, on the server that leads. What is decided, [state.Failovers] says.
type Failovers struct {
	Leader       leader
	Readiness    func() cluster.Readiness
	Log          *slog.Logger
	lastStranded string // why pods were stranded, when that was told last
}

// Run looks again and again until ctx ends.
func (f *Failovers) Run(ctx context.Context) {
	for task.Sleep(ctx, failoverInterval) {
		f.check()
	}
}

func (f *Failovers) check() {
	var stranded []state.Stranded
	outcomes := f.Leader.FailOver(func(v state.View, l state.Loss) (commands []state.Command) {
		l.Ready = f.Readiness()
		commands, stranded = state.Failovers(v, l)
		return commands
	})
	for _, o := range outcomes {
		f.report(o)
	}
	f.logStranded(stranded)
}

func (f *Failovers) report(o quorum.Outcome) {
	switch p := o.Result.Pod; {
	case o.Err != nil:
		f.Log.Warn("nobody knows yet what a failover came to", "command", o.Command, "err", o.Err)
	case !o.Result.OK:
		f.Log.Info("a failover was refused", "command", o.Command, "reason", o.Result.Reason)
	case p != nil && p.Origin != nil:
		f.Log.Warn("a pod is started elsewhere", "pod", p.Name, "from", p.Origin.From, "to", p.Node, "epoch", p.Origin.Epoch,
			"state", p.Origin.Kind, "move", p.Origin.Move, "reason", p.Origin.Reason, "lost", p.Origin.Lost)
	}
}

// logStranded logs which pods have nowhere to go, when that has changed.
func (f *Failovers) logStranded(stranded []state.Stranded) {
	all := make([]string, len(stranded))
	for i, s := range stranded {
		all[i] = "pod " + s.Pod + ": " + s.Reason
	}
	now := strings.Join(all, "; ")
	if now != f.lastStranded && now != "" {
		f.Log.Error("pods of lost nodes can't be started elsewhere yet", "why", now)
	}
	f.lastStranded = now
}
