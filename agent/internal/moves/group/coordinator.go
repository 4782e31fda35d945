// Package group moves several pods with one cutover. It chooses their targets, starts their moves and collects the results. The
// group's record in the committed state decides the moves, so they end without the coordinator.
package group

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// rollbackTimeout limits the wait for the members of a group that has failed. One of their nodes may hang.
const rollbackTimeout = 2 * time.Minute

// Dispatcher reaches the pods of any node.
type Dispatcher interface {
	View(ctx context.Context) (state.View, error)
	Move(ctx context.Context, p state.Pod, node string, o api.MoveOptions, progress api.Progress) (api.Report, error)
	DryRun(ctx context.Context, p state.Pod, node string, o api.MoveOptions) (api.Preflight, error)
}

// A Member is a pod and the node that it moves to. A member that is on its target already is left alone.
type Member struct {
	Pod    state.Pod
	Target string
}

// Coordinator moves groups. In a strict mesh it works only on a server.
type Coordinator struct {
	Dispatch Dispatcher
	Proposer *cluster.Proposer
}

// Move moves the members together, and returns an error unless all have moved. If ctx ends, it aborts the group and waits for the
// rollback. The members' progress is reported concurrently.
//
// The caller must have checked the placement rules, for example with [Place]. A source can't, since it sees only one move.
func (c *Coordinator) Move(ctx context.Context, members []Member, o api.MoveOptions, progress func(pod string) api.Progress) (api.GroupReport, error) {
	plan, err := c.open(ctx, members)
	if err != nil {
		return api.GroupReport{}, err
	}
	return c.run(ctx, plan, members, o, progress)
}

func planOf(members []Member) (plan api.GroupReport) {
	for _, m := range members {
		outcome := api.MemberPlanned
		if m.Target == m.Pod.Node {
			outcome = api.MemberInPlace
		}
		plan.Members = append(plan.Members, api.GroupMember{Pod: m.Pod.Name, From: m.Pod.Node, To: m.Target, Outcome: outcome})
	}
	return plan
}

// creation returns the command that opens a plan's group. Its ID is "" if a single move needs none.
func creation(plan api.GroupReport) state.CreateGroup {
	c := state.CreateGroup{Pods: plan.Pods(api.MemberPlanned)}
	if len(c.Pods) > 1 {
		c.Group = "g-" + node.NewID()
	}
	return c
}

func moving(pods []string) string { return "moving " + strings.Join(pods, ", ") }

// open commits the group.
func (c *Coordinator) open(ctx context.Context, members []Member) (api.GroupReport, error) {
	plan := planOf(members)
	create := creation(plan)
	if plan.ID = create.Group; plan.ID == "" {
		return plan, nil
	}
	return plan, c.Proposer.Commit(ctx, moving(create.Pods), create)
}

// eachMove calls do concurrently for the members that have to move, with a member's options, and waits.
func eachMove(plan api.GroupReport, o api.MoveOptions, do func(i int, o api.MoveOptions)) {
	if n := int64(len(plan.Pods(api.MemberPlanned))); o.Bandwidth > 0 && n > 0 {
		o.Bandwidth = max(1, o.Bandwidth/n)
	}
	var all sync.WaitGroup
	for i, m := range plan.Members {
		if m.Outcome == api.MemberPlanned {
			all.Go(func() { do(i, o) })
		}
	}
	all.Wait()
}

// run starts the moves of an open group, and waits for them.
func (c *Coordinator) run(ctx context.Context, plan api.GroupReport, members []Member, o api.MoveOptions, progress func(string) api.Progress) (api.GroupReport, error) {
	failed, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	following, finish := ctx, func() {}
	if o.Group = plan.ID; o.Group != "" {
		o.Outlast = true
		following, finish = c.abortOn(failed, plan.ID)
	}
	report, errs := api.GroupReport{ID: plan.ID, Members: slices.Clone(plan.Members)}, make([]error, len(members))
	eachMove(plan, o, func(i int, o api.MoveOptions) {
		m := members[i]
		moved, err := c.Dispatch.Move(following, m.Pod, m.Target, o, progress(m.Pod.Name))
		if errs[i] = err; err != nil {
			fail(memberError{m.Pod.Name, api.AsError(err)}) // without a Reserve, the others would wait for it
			return
		}
		report.Members[i].Outcome, report.Members[i].Report = api.MemberMoved, &moved
	})
	finish()
	return c.conclude(context.WithoutCancel(ctx), report, errs)
}

// abortOn aborts a group when failed ends. The moves can be followed until rollbackTimeout later, or until finish is called.
func (c *Coordinator) abortOn(failed context.Context, id string) (following context.Context, finish func()) {
	following, stop := context.WithCancel(context.WithoutCancel(failed))
	done := make(chan struct{})
	disarm := context.AfterFunc(failed, func() {
		defer close(done)
		// The members may be unable to abort it, so this must be proposed even if all have returned.
		err := c.abort(context.WithoutCancel(failed), id, reasonFor(context.Cause(failed)))
		if err != nil && api.AsError(err).Code == api.FailedPrecondition { // it is activated: the other moves will finish
			return
		}
		task.Sleep(following, rollbackTimeout)
		stop()
	})
	return following, func() {
		stop()
		if !disarm() {
			<-done
		}
	}
}

func (c *Coordinator) abort(ctx context.Context, id, reason string) error {
	return c.Proposer.Commit(ctx, fmt.Sprintf("cancelling group %.64s", id), state.AbortGroup{Group: id, Reason: reason})
}

// differsFrom reports whether the two can't be armed together, see [state.View.CanArm].
func (m Member) differsFrom(other Member) bool {
	return m.Pod.Node != other.Pod.Node || m.Target != other.Target || m.Pod.NeedsLease() != other.Pod.NeedsLease()
}

// dryRun checks the move of each member. A refusal is not an error.
func (c *Coordinator) dryRun(ctx context.Context, members []Member, o api.MoveOptions) (api.GroupReport, error) {
	plan, report := planOf(members), planOf(members)
	create := creation(plan)
	if o.Group = create.Group; o.Group != "" {
		if _, r := c.Proposer.View().Try(create); !r.OK {
			return api.GroupReport{}, api.Errorf(api.FailedPrecondition, moving(create.Pods), "%s", r.Reason).WithCure(r.Cure)
		}
	}
	if slices.ContainsFunc(members, members[0].differsFrom) {
		o.Handover = string(migrate.HandoverCommitted)
	}
	errs := make([]error, len(members))
	eachMove(plan, o, func(i int, o api.MoveOptions) {
		found, err := c.Dispatch.DryRun(ctx, members[i].Pod, members[i].Target, o)
		report.Members[i].Preflight, errs[i] = &found, err
		if len(found.Refusals) > 0 {
			report.Members[i].Outcome, report.Members[i].Reason = api.MemberStayed, found.Refusals[0].Reason
		}
	})
	if err := cmp.Or(errs...); err != nil {
		return api.GroupReport{}, err
	}
	return report, nil
}
