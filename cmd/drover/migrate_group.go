package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os/signal"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/state"
)

// podsToMove returns the pod that args name, or else the running pods of their workload or of the selector.
func (c *cli) podsToMove(ctx context.Context, client *api.Client, args []string, selector string) (names []string, err error) {
	if len(args) == 0 {
		if names, err = client.SelectPods(ctx, c.namespace, selector); err == nil && len(names) == 0 {
			err = api.Errorf(api.NotFound, "moving a group", "no running pod in namespace %q matches %q", cmp.Or(c.namespace, state.DefaultNamespace), selector).
				WithCure("check the labels in the pods' manifests, or choose another namespace with -n")
		}
		return names, err
	}
	if names, err = c.podsNamed(ctx, client, args); err != nil || len(names) == 1 {
		return names, err
	}
	running, err := runningPods(ctx, client, names)
	names = nil
	for _, p := range running {
		names = append(names, p.Name)
	}
	return names, err
}

// migrateGroup moves pods together.
func (c *cli) migrateGroup(ctx context.Context, client *api.Client, r api.GroupRequest) (err error) {
	shown := &groupProgress{drainProgress: drainProgress{Screen: ui.Screen{Out: c.out, Width: c.width}, steps: map[string]string{}}, plan: make(chan api.GroupReport, 1)}
	if c.structured() {
		shown.Out = io.Discard
	}
	if r.DryRun {
		return c.dryRunGroup(ctx, client, r, shown)
	}
	var report api.GroupReport
	err = c.interruptible(ctx, operation{
		do: func(ctx context.Context) (err error) {
			defer shown.Clear()
			report, err = client.MigrateGroup(ctx, r, shown)
			return err
		},
		undo: func(ctx context.Context) {
			select {
			case plan := <-shown.plan:
				c.cancelGroup(ctx, client, plan)
			case <-ctx.Done():
			}
		},
		exitHint: "drover migration ls shows how the moves end",
	})
	if len(report.Members) == 0 {
		return err
	}
	return cmp.Or(err, c.print(report, func(io.Writer) error { shown.result(report); return nil }))
}

// cancelGroup requests a rollback. The move's own response gives the outcome, and ends ctx.
func (c *cli) cancelGroup(ctx context.Context, client *api.Client, plan api.GroupReport) {
	if pods := plan.Pods(api.MemberPlanned); len(pods) == 1 {
		c.cancel(ctx, client, pods[0])
	} else if err := client.CancelGroup(ctx, plan.ID); err != nil && ctx.Err() == nil {
		fmt.Fprintln(c.err, "drover: could not cancel:", err)
	}
}

func (c *cli) dryRunGroup(ctx context.Context, client *api.Client, r api.GroupRequest, shown *groupProgress) error {
	ctx, stop := signal.NotifyContext(ctx, interrupts()...)
	defer stop()
	report, err := client.MigrateGroup(ctx, r, shown)
	if err != nil {
		return err
	}
	refused := len(report.Pods(api.MemberStayed))
	err = c.print(report, func(w io.Writer) error {
		for _, m := range report.Members {
			if m.Preflight == nil {
				shown.Line("%s is on %s already", m.Pod, m.From)
			} else if err := ui.WritePreflight(w, *m.Preflight); err != nil {
				return err
			}
			fmt.Fprintln(w)
		}
		if refused > 0 {
			shown.Line("The group can't move: %s would be refused.", ui.Count(refused, "pod"))
		} else {
			shown.Line("The group can move. Each estimate is for that pod alone: together they share the link and the CPUs.")
		}
		return nil
	})
	if err == nil && refused > 0 {
		return errRefused
	}
	return err
}

// groupProgress shows the members' moves as a drain shows its own.
type groupProgress struct {
	drainProgress
	plan chan api.GroupReport // for a cancellation
}

// Grouped lists the pods to move.
func (p *groupProgress) Grouped(plan api.GroupReport) {
	p.Planned(plan.Pods(api.MemberPlanned))
	p.plan <- plan
}

func (p *groupProgress) result(r api.GroupReport) {
	var pause float64
	var sent int64
	reported := 0
	for _, m := range r.Members {
		switch {
		case m.Report != nil:
			p.Line("%s", ui.Summary(*m.Report))
			p.Warnings(m.Report.Warnings)
			pause, sent, reported = max(pause, m.Report.DowntimeMS), sent+m.Report.BytesSent, reported+1
		case m.Outcome == api.MemberInPlace:
			p.Line("%s is on %s already", m.Pod, m.From)
		case m.Outcome == api.MemberMoved:
			p.Line("%s is on %s, but %s could not report the details", m.Pod, m.To, m.From)
		case m.Outcome == api.MemberStayed:
			p.Line("%s stays on %s: %s", m.Pod, m.From, m.Reason)
		default:
			p.Line("%s may be on %s or %s: %s", m.Pod, m.From, m.To, m.Reason)
		}
	}
	if r.ID != "" && reported+len(r.Pods(api.MemberInPlace)) == len(r.Members) {
		p.Line("Group %s: %d pods moved together, longest pause %s, %s sent.", r.ID, reported, ui.Milliseconds(pause), units.Size(sent))
	}
}
