package api

import (
	"context"

	"connectrpc.com/connect"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// A GroupRequest asks for pods to move with one cutover.
type GroupRequest struct {
	Pods    []string
	To      string // a node or a site
	DryRun  bool
	Options MoveOptions
}

// A GroupReport is the plan or the result of a group's move.
type GroupReport struct {
	ID      string        `json:"id"` // "" in a dry run, and if only one pod has to move
	Members []GroupMember `json:"members"`
}

// A GroupMember is one pod of a [GroupReport].
type GroupMember struct {
	Pod       string        `json:"pod"`
	From      string        `json:"from"`
	To        string        `json:"to"`
	Outcome   MemberOutcome `json:"outcome"`
	Reason    string        `json:"reason,omitempty"`
	Report    *Report       `json:"report,omitempty"`    // if it has moved, and its source could report that
	Preflight *Preflight    `json:"preflight,omitempty"` // in a dry run
}

// A MemberOutcome says where a member of a group is.
type MemberOutcome string

// The outcomes.
const (
	MemberPlanned MemberOutcome = "planned"  // it is about to move, or would move
	MemberInPlace MemberOutcome = "in_place" // it was at the destination already
	MemberMoved   MemberOutcome = "moved"
	MemberStayed  MemberOutcome = "stayed"  // its move was refused or rolled back
	MemberUnknown MemberOutcome = "unknown" // its nodes have not finished the move, and can't be followed
)

// Pods returns the members with an outcome.
func (r GroupReport) Pods(outcome MemberOutcome) (pods []string) {
	for _, m := range r.Members {
		if m.Outcome == outcome {
			pods = append(pods, m.Pod)
		}
	}
	return pods
}

// GroupProgress follows the move of a group.
type GroupProgress interface {
	// Grouped is called first, with the plan.
	Grouped(GroupReport)
	Started(Move)
	Event(pod string, e Event)
}

// SelectPods returns the pods of a namespace that match a label selector.
func (c *Client) SelectPods(ctx context.Context, namespace, selector string) ([]string, error) {
	resp, err := c.groups.SelectPods(ctx, &droverv1.SelectPodsRequest{Namespace: namespace, Selector: selector})
	return resp.GetPods(), c.wrap(err)
}

// CancelGroup aborts all moves of a group.
func (c *Client) CancelGroup(ctx context.Context, id string) error {
	_, err := c.groups.CancelGroup(ctx, &droverv1.CancelGroupRequest{Id: id})
	return c.wrap(err)
}

// MigrateGroup moves pods with one cutover. It can return both a report and an error. The moves continue when ctx ends.
func (c *Client) MigrateGroup(ctx context.Context, r GroupRequest, progress GroupProgress) (report GroupReport, err error) {
	stream, err := c.groups.MigrateGroup(ctx, &droverv1.MigrateGroupRequest{Pods: r.Pods, To: r.To, DryRun: r.DryRun, Options: r.Options.request("", "")})
	if err != nil {
		return report, c.wrap(err)
	}
	defer func() { _ = stream.Close() }() // its error would only repeat the first
	for stream.Receive() {
		switch part := stream.Msg().GetPart().(type) {
		case *droverv1.MigrateGroupResponse_Plan:
			progress.Grouped(groupFromProto(part.Plan))
		case *droverv1.MigrateGroupResponse_Started:
			progress.Started(moveFromProto(part.Started))
		case *droverv1.MigrateGroupResponse_Event:
			progress.Event(stream.Msg().GetPod(), eventFromProto(part.Event))
		case *droverv1.MigrateGroupResponse_Report:
			report = groupFromProto(part.Report)
		}
	}
	if err = stream.Err(); err != nil && cutShort(err) {
		return report, AsError(c.wrap(err)).WithCure("the pods' nodes finish or roll back the moves: see drover migration ls")
	}
	return report, c.wrap(err)
}

// StreamGroup answers a request to move a group by calling move. Its progress never blocks, and is safe for concurrent use.
func StreamGroup(req *droverv1.MigrateGroupRequest, stream *connect.ServerStream[droverv1.MigrateGroupResponse], move func(GroupRequest, GroupProgress) (GroupReport, error)) error {
	progress := groupRelay{startRelay(stream, groupNews)}
	defer progress.finish()
	report, err := move(GroupRequest{Pods: req.GetPods(), To: req.GetTo(), DryRun: req.GetDryRun(), Options: moveOptions(req.GetOptions())}, progress)
	if len(report.Members) > 0 {
		progress.put(&droverv1.MigrateGroupResponse{Part: &droverv1.MigrateGroupResponse_Report{Report: groupToProto(report)}})
	}
	return err
}

type groupRelay struct {
	*relay[droverv1.MigrateGroupResponse]
}

func (r groupRelay) Grouped(plan GroupReport) {
	r.put(&droverv1.MigrateGroupResponse{Part: &droverv1.MigrateGroupResponse_Plan{Plan: groupToProto(plan)}})
}

func (r groupRelay) Started(m Move) {
	r.put(&droverv1.MigrateGroupResponse{Part: &droverv1.MigrateGroupResponse_Started{Started: moveToProto(m)}})
}

func (r groupRelay) Event(pod string, e Event) {
	r.put(&droverv1.MigrateGroupResponse{Pod: pod, Part: &droverv1.MigrateGroupResponse_Event{Event: eventToProto(e)}})
}

func groupNews(m *droverv1.MigrateGroupResponse) string {
	if about := progressOf(m.GetEvent()); about != "" {
		return m.GetPod() + " " + about
	}
	return ""
}

func groupToProto(r GroupReport) *droverv1.GroupReport {
	return &droverv1.GroupReport{Id: r.ID, Members: each(r.Members, func(m GroupMember) *droverv1.GroupMember {
		out := &droverv1.GroupMember{Pod: m.Pod, From: m.From, To: m.To, Outcome: string(m.Outcome), Reason: m.Reason}
		if m.Report != nil {
			out.Report = reportToProto(*m.Report)
		}
		if m.Preflight != nil {
			out.Preflight = preflightToProto(*m.Preflight)
		}
		return out
	})}
}

func groupFromProto(r *droverv1.GroupReport) GroupReport {
	return GroupReport{ID: r.GetId(), Members: each(r.GetMembers(), func(m *droverv1.GroupMember) GroupMember {
		out := GroupMember{Pod: m.GetPod(), From: m.GetFrom(), To: m.GetTo(), Outcome: MemberOutcome(m.GetOutcome()), Reason: m.GetReason()}
		if m.GetReport() != nil {
			out.Report = new(reportFromProto(m.GetReport()))
		}
		if m.GetPreflight() != nil {
			out.Preflight = new(preflightFromProto(m.GetPreflight()))
		}
		return out
	})}
}
