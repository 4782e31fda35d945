package workloads

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/internal/progress"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// The phases in an object's status. A Pod object has none while its pod is placed and up to date.
const (
	Waiting     = "Waiting"
	Progressing = "Progressing"
	Ready       = "Ready"
	Succeeded   = "Succeeded"
	Failed      = "Failed"
)

const (
	// pollInterval is how often unfinished work is checked. Readiness, liveness and leadership change without a commit.
	pollInterval  = time.Second
	commitTimeout = 15 * time.Second
)

// meshState is the committed state and its leader.
type meshState interface {
	cluster.State
	Leader() string
}

// nodes is what the controllers ask of any node; see [Peers].
type nodes interface {
	Place(ctx context.Context, node string, o state.Object, prepareOnly bool) error
	Pods(ctx context.Context, node string) ([]api.Pod, error)
}

// Controller runs both controllers while its node is the leader.
type Controller struct {
	Node      string
	State     meshState
	Nodes     nodes
	Readiness func() cluster.Readiness
	Measurer  *cluster.Measurer
	Events    *events.Log
	// Unfit says, by architecture, why nodes can't get a pod's images. It may wait for a registry.
	Unfit func(ctx context.Context, v state.View, m *pod.Manifest) map[string]string
	Log   *slog.Logger

	reports *reports
}

// Run returns when ctx has ended and all calls to nodes have returned.
func (c *Controller) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { newPlacer(c).run(ctx) })
	loops.Go(func() { c.runWorkloads(ctx) })
	loops.Go(func() { c.runCronJobs(ctx) })
	loops.Go(func() { task.Loop{Wake: task.On(c.State.Watch(ctx)), Rest: pollInterval}.Run(ctx, c.dropNamespaces) })
	loops.Wait()
}

func (c *Controller) leads() bool { return c.State.Leader() == c.Node }

// commit returns once the view has the command. A refusal is an error.
func (c *Controller) commit(ctx context.Context, command state.Command) error {
	ctx, cancel := progress.WithTimeout(ctx, commitTimeout)
	defer cancel()
	r, err := c.State.Propose(ctx, command)
	if err != nil {
		return err
	}
	if !r.OK {
		return errors.New(r.Reason)
	}
	return c.State.Sync(ctx)
}

// change reports whether all changes were committed. If not, the next pass plans them again.
func (c *Controller) change(ctx context.Context, changes state.ChangeObjects) bool {
	for _, batch := range changes.Batches() {
		if err := c.commit(ctx, batch); err != nil {
			c.Log.Debug("a change of objects will be retried", "err", err)
			return false
		}
	}
	return true
}

// statusChange returns the change that gives o that status, or nil if it has it.
func statusChange(o state.Object, s state.ObjectStatus) []state.StatusChange {
	if s.Phase != "" {
		s.ObservedGeneration = o.Generation
	}
	if s.Canonical() == o.Status {
		return nil
	}
	return []state.StatusChange{{Key: o.Key(), UID: o.UID, Status: s}}
}

// finished reports whether a Job, or a pod of a Job, has ended for good.
func finished(o state.Object) bool { return o.Status.Phase == Succeeded || o.Status.Phase == Failed }

// backOff returns the delay after that many failures. It doubles from first to five minutes.
func backOff(first time.Duration, failures int) time.Duration {
	return min(first<<min(max(failures-1, 0), 10), 5*time.Minute)
}
