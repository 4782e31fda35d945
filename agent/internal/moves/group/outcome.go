package group

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// A memberError is the failure that aborts a group.
type memberError struct {
	pod string
	err *api.Error
}

func (e memberError) Error() string { return blame(e.pod) + why(e.err) }

// blame is how a group's reason begins if a member has aborted it. The state machine uses the same words.
func blame(pod string) string { return "pod " + pod + ": " }

func reasonFor(cause error) string {
	if e, ok := errors.AsType[memberError](cause); ok {
		return e.Error()
	}
	return migrate.ErrCancelled.Error()
}

// why returns the text of an error without what was being done.
func why(err error) string {
	e := *api.AsError(err)
	e.What = ""
	return e.Error()
}

// conclude completes the report for the members whose moves have returned errors.
func (c *Coordinator) conclude(ctx context.Context, report api.GroupReport, errs []error) (api.GroupReport, error) {
	first := cmp.Or(errs...)
	if first == nil {
		return report, nil
	}
	const what = "moving the group"
	_ = c.Proposer.Sync(ctx, what) // a stale view only leaves outcomes unknown
	v := c.Proposer.View()
	g, _ := v.Group(report.ID)
	for i, err := range errs {
		if m := &report.Members[i]; err != nil {
			m.Outcome, m.Reason = outcomeOf(v, g, m.Pod, err), why(err)
		}
	}
	stayed, unknown := strings.Join(report.Pods(api.MemberStayed), ", "), strings.Join(report.Pods(api.MemberUnknown), ", ")
	switch {
	case report.ID == "":
		return report, first
	case g.Phase == state.Aborted:
		return report, abortError(g, report, errs)
	case unknown != "":
		return report, api.Errorf(api.Unavailable, what, "the outcome for %s is not known yet", unknown).
			WithCure("the pods' nodes finish or roll back the moves: see drover migration ls")
	case stayed != "":
		return report, api.Errorf(api.Aborted, what, "%s could not be restored after the point of no return, and went back", stayed).
			WithCure("the group may be split: repeat the command to move the rest, or move the others back")
	}
	return report, nil
}

// outcomeOf prefers the committed state to a move's error, which may only mean that its source can't be reached.
func outcomeOf(v state.View, g state.Group, pod string, err error) api.MemberOutcome {
	var move state.Migration
	if i := slices.IndexFunc(g.Members, func(m state.GroupMember) bool { return m.Pod == pod }); i >= 0 {
		move, _ = v.Migration(g.Members[i].Migration)
	}
	switch code := api.AsError(err).Code; {
	case move.Phase == state.Done:
		return api.MemberMoved
	case g.Phase == state.Aborted, move.ID != "" && !move.Phase.Open(), g.ID == "" && code != api.Unavailable && code != api.Canceled:
		return api.MemberStayed
	}
	return api.MemberUnknown
}

// abortError returns the error of the member that aborted the group, since it has the refusals and the fix.
func abortError(g state.Group, report api.GroupReport, errs []error) error {
	const what = "no pod of the group has moved"
	for i, m := range report.Members {
		if errs[i] != nil && strings.HasPrefix(g.Reason, blame(m.Pod)) {
			e := *api.AsError(errs[i])
			e.What = what + ": pod " + m.Pod
			return &e
		}
	}
	return api.Errorf(api.Aborted, what, "%s", g.Reason)
}

// Result returns the report of a member that has moved, and else err, the group's error.
func Result(report api.GroupReport, pod string, err error) (api.Report, error) {
	for _, m := range report.Members {
		if m.Pod == pod && m.Outcome == api.MemberMoved {
			return *cmp.Or(m.Report, &api.Report{Pod: pod, From: m.From, To: m.To}), nil
		}
	}
	return api.Report{}, err
}
