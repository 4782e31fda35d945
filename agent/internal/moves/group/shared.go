package group

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/state"
)

// withSharers adds the pods that share volumes with these.
func withSharers(v state.View, pods []state.Pod) []state.Pod {
	for _, p := range pods {
		pods = append(pods, v.Sharers(p)...)
	}
	slices.SortFunc(pods, func(a, b state.Pod) int { return cmp.Compare(a.Name, b.Name) })
	return slices.CompactFunc(pods, func(a, b state.Pod) bool { return a.Name == b.Name })
}

// MigrateShared answers the request to move one pod by moving all that share its volumes.
func (s Service) MigrateShared(ctx context.Context, pod, to string, o api.MoveOptions, progress api.Progress) (api.Report, error) {
	members, err := s.members(ctx, api.GroupRequest{Pods: []string{pod}, To: to})
	if err != nil {
		return api.Report{}, err
	}
	if o.Outlast {
		ctx = context.WithoutCancel(ctx)
	}
	var reporting sync.Mutex
	report, err := s.Move(ctx, members, o, func(member string) api.Progress {
		return sharedProgress{progress, &reporting, member, member == pod, company(members, pod)}
	})
	if err != nil {
		return api.Report{}, err
	}
	own, err := Result(report, pod, nil)
	warnings := []string{company(members, pod)}
	for _, m := range report.Members {
		if m.Report != nil && m.Pod != pod {
			warnings = append(warnings, blameAll(m.Pod, m.Report.Warnings.List())...)
		}
	}
	own.Warnings = api.JoinWarnings(append(own.Warnings.List(), warnings...))
	return own, err
}

// PreflightShared is the dry run of MigrateShared. The estimate is for the named pod.
func (s Service) PreflightShared(ctx context.Context, pod, to string, o api.MoveOptions) (api.Preflight, error) {
	members, err := s.members(ctx, api.GroupRequest{Pods: []string{pod}, To: to})
	if err != nil {
		return api.Preflight{}, err
	}
	report, err := s.dryRun(ctx, members, o)
	if err != nil {
		return api.Preflight{}, err
	}
	i := slices.IndexFunc(report.Members, func(m api.GroupMember) bool { return m.Pod == pod })
	own := *report.Members[i].Preflight
	own.Warnings = append(own.Warnings, company(members, pod))
	for _, m := range slices.Delete(report.Members, i, i+1) {
		own.Warnings = append(own.Warnings, blameAll(m.Pod, m.Preflight.Warnings)...)
		for _, r := range m.Preflight.Refusals {
			r.Reason = blame(m.Pod) + r.Reason
			own.Refusals = append(own.Refusals, r)
		}
	}
	return own, nil
}

func company(members []Member, pod string) string {
	others := slices.DeleteFunc(planOf(members).Pods(api.MemberPlanned), func(name string) bool { return name == pod })
	return "the pods that share its volumes move with it: " + strings.Join(others, ", ")
}

func blameAll(pod string, lines []string) (blamed []string) {
	for _, line := range lines {
		blamed = append(blamed, blame(pod)+line)
	}
	return blamed
}

// sharedProgress shows the steps of the named pod, and the warnings of all.
type sharedProgress struct {
	api.Progress
	mu      *sync.Mutex
	pod     string
	named   bool
	company string
}

func (p sharedProgress) Started(m api.Move) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.named {
		p.Progress.Started(m)
	}
}

func (p sharedProgress) Event(e api.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case !p.named && e.Warnings == "":
		return
	case !p.named:
		warnings := blameAll(p.pod, e.Warnings.List())
		e.Warnings, e.Note = api.JoinWarnings(warnings), strings.Join(warnings, "; ")
	case e.Step == string(decide.Preflight) && e.State == api.StepDone:
		e.Warnings, e.Note = api.JoinWarnings(append(e.Warnings.List(), p.company)), strings.TrimPrefix(e.Note+"; "+p.company, "; ")
	}
	p.Progress.Event(e)
}
