// Package restart moves a pod without its memory: it stops the pod, moves its files, and starts it at the target.
package restart

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/moves/coldmove"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/internal/workloads/budget"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// Host stops and starts the pods of one node.
type Host interface {
	StopPod(ctx context.Context, name string, grace time.Duration) error
	StartPod(ctx context.Context, name string) error
}

// Hosts returns a function that gives the Host of any node, for the agent self.
func Hosts(self string, local Host, peers *http.Client) func(node string) Host {
	return func(node string) Host {
		if node == self {
			return local
		}
		return api.NewPeerClient(peers, self, node)
	}
}

type coldMover interface {
	CheckMemoryVolumes(p state.Pod) error
	InspectPod(ctx context.Context, p state.Pod) (coldmove.Info, error)
	MovePod(ctx context.Context, p state.Pod, node string) (bytes int64, err error)
}

// Mover restarts any pod of the mesh at another node. In a strict mesh it works only on servers.
type Mover struct {
	Node   *node.Node
	Tasks  *task.Group
	Host   func(node string) Host
	Cold   coldMover
	View   func() state.View
	Events *events.Log

	Commit    func(ctx context.Context, what string, c state.Command) error
	Readiness func() cluster.Readiness
}

// Move restarts a pod at the target. If its files don't arrive, it starts the pod where it was. A pod that did not run stays as it is.
func (m *Mover) Move(ctx context.Context, p state.Pod, target string, progress api.Progress) (api.Report, error) {
	what := fmt.Sprintf("restarting %s on %s", p.Name, target)
	if n, _ := m.View().Node(m.Node.Name); m.View().Strict() && !n.Server {
		return api.Report{}, api.Errorf(api.PermissionDenied, what, "the mesh is strict, and %s is a plain node", m.Node.Name).
			WithCure("ask a server, as root there or with drover --context")
	}
	if err := m.Cold.CheckMemoryVolumes(p); err != nil {
		return api.Report{}, err
	}
	was, err := m.Cold.InspectPod(ctx, p)
	if err != nil {
		return api.Report{}, err
	}
	relied, err := budget.Check(m.View(), p, m.Readiness())
	if err != nil && !was.Idle {
		return api.Report{}, api.Errorf(api.FailedPrecondition, what, "%w", err).WithCure("try again when more of them are ready, or change the budget: see drover get pdb")
	}
	ctx = context.WithoutCancel(ctx) // a caller that leaves must not leave the pod stopped
	mode := api.ModeRestart
	if was.Idle {
		mode = api.ModeCold
	} else if err := m.markPending(p.UID); errors.Is(err, fs.ErrExist) {
		return api.Report{}, api.Errorf(api.FailedPrecondition, what, "an earlier restart has not ended").WithCure("try again when the pod runs")
	} else if err != nil {
		return api.Report{}, api.Errorf(api.FailedPrecondition, what, "%s can't record the restart: %w", m.Node.Name, err).WithCure("ask another node")
	}
	progress.Started(api.Move{Pod: p.Name, From: p.Node, To: target, Mode: mode})
	r := run{progress: progress, report: api.Report{Pod: p.Name, From: p.Node, To: target, Mode: mode, LowestCPUPct: 100}}
	start := func(node string) error {
		if was.Idle {
			return nil
		}
		err := r.step("start", node, func() error { return m.Host(node).StartPod(ctx, p.Name) })
		if err != nil || m.clearPending(p.UID) != nil {
			m.Tasks.Go(func(ctx context.Context) { m.retryStart(ctx, p.UID) })
		}
		return err
	}
	if !was.Idle {
		m.Events.Emit(events.Event{Type: events.Normal, Reason: "Restarting", Pod: p.Name, Series: target, Message: "stopping it, to start it on " + target + " with its files"})
		err = r.step("stop", p.Node, func() error { return m.stop(ctx, p, relied) })
	}
	if err == nil {
		err = r.step("files", target, func() (err error) {
			r.report.BytesSent, err = m.Cold.MovePod(ctx, p, target)
			return err
		})
	}
	if err != nil {
		cure := "the pod stays on " + p.Node + " with its files"
		if start(p.Node) != nil {
			cure += "; " + m.Node.Name + " keeps trying to start it"
		}
		return api.Report{}, api.Errorf(api.Aborted, what, "%s", api.AsError(err).Why).WithCure(cure)
	}
	if err := start(target); err != nil {
		return api.Report{}, api.Errorf(api.Internal, what, "its files have arrived, but it has not started: %s", api.AsError(err).Why).
			WithCure("see drover pod get " + p.Name + "; " + m.Node.Name + " keeps trying to start it")
	}
	if r.report.FilesBytes = r.report.BytesSent; !was.Idle {
		r.report.DowntimeMS = r.report.TotalMS
	}
	return r.report, nil
}

// stop returns when the pod's processes have ended. It fails unless the pods that its budgets rely on are still ready.
func (m *Mover) stop(ctx context.Context, p state.Pod, relied []string) error {
	if len(relied) == 0 {
		return m.Host(p.Node).StopPod(ctx, p.Name, -1)
	}
	err := m.Commit(ctx, "stopping pod "+p.Name, state.DisruptPod{Name: p.Name, UID: p.UID, WhileReady: relied})
	if err != nil {
		return err
	}
	for { // its node may have seen the commit first, and then holds the pod's lock for the grace period
		err := m.Host(p.Node).StopPod(ctx, p.Name, -1)
		now, _ := m.View().PodByUID(p.UID)
		if err == nil || api.AsError(err).Code != api.FailedPrecondition || !now.Stopped || now.Deleting || !task.Sleep(m.Tasks.Context(), retryInterval) {
			return err
		}
	}
}

// run is one restart.
type run struct {
	progress api.Progress
	report   api.Report
}

func (r *run) step(name, node string, do func() error) error {
	r.progress.Event(api.Event{Step: name, Node: node, State: api.StepStarted})
	begun := time.Now()
	err := do()
	e := api.Event{Step: name, Node: node, State: api.StepDone, MS: api.Milliseconds(time.Since(begun)), Note: "on " + node}
	if err != nil {
		e.State, e.Note = api.StepFailed, api.AsError(err).Why
	}
	r.progress.Event(e)
	r.report.Steps, r.report.TotalMS = append(r.report.Steps, api.Step{Name: name, MS: e.MS}), r.report.TotalMS+e.MS
	return err
}
