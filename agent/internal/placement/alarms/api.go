package alarms

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

// SignalNode raises or ends an alarm that comes from outside.
func (r *Responder) SignalNode(ctx context.Context, req *droverv1.SignalNodeRequest) (*droverv1.SignalNodeResponse, error) {
	what, within := "signalling node "+req.GetNode(), req.GetWithin().AsDuration()
	a := state.Alarm{Source: state.FromSignal, Name: req.GetSignal(), Message: req.GetMessage(), Since: time.Now(), Urgent: req.GetWithin() == nil}
	if !a.Urgent {
		a.Expected = a.Since.Add(within)
	}
	n, known := r.Proposer.View().Node(req.GetNode())
	signalled := slices.ContainsFunc(n.Alarms, func(old state.Alarm) bool { return old.Name == a.Name && old.Source == a.Source })
	switch {
	case within < 0 || within > maxWithin:
		return nil, api.Errorf(api.InvalidArgument, what, "the time until the failure must be from 0 to 365 days")
	case len(a.Message) > state.MaxAlarmMessage:
		return nil, api.Errorf(api.InvalidArgument, what, "the message is longer than %d bytes", state.MaxAlarmMessage)
	case a.Invalid() != "":
		return nil, api.Errorf(api.InvalidArgument, what, "%s", a.Invalid())
	case !known:
		return nil, api.Errorf(api.NotFound, what, "there is no such node").WithCure("see drover node ls")
	case req.GetClear() && !signalled && slices.ContainsFunc(n.Alarms, named(a.Name)):
		return nil, api.Errorf(api.FailedPrecondition, what, "the node has raised the alarm %s itself, and ends it when its cause is gone", a.Name).
			WithCure("to stop the evacuation: drover node uncordon " + n.Name)
	}
	c := state.SetAlarm{Node: n.Name, Alarm: a, Clear: req.GetClear()}
	if err := r.Proposer.Change(ctx, what, c); err != nil {
		return nil, err
	}
	if c.Clear == signalled {
		r.Emit(alarmEvent(c))
	}
	return &droverv1.SignalNodeResponse{Alarms: r.describe(ctx, n.Name)}, nil
}

// ListAlarms returns all nodes' alarms.
func (r *Responder) ListAlarms(ctx context.Context, _ *droverv1.ListAlarmsRequest) (*droverv1.ListAlarmsResponse, error) {
	return &droverv1.ListAlarmsResponse{Alarms: r.describe(ctx, "")}, nil
}

// describe returns the alarms of a node, or with "" of all.
func (r *Responder) describe(ctx context.Context, node string) (alarms []*droverv1.Alarm) {
	s := r.situation()
	if slices.ContainsFunc(s.view.Nodes(), func(n state.Node) bool { return n.Kubernetes != nil && n.Alarmed() }) {
		s.view = r.WithKubelets(ctx, s.view)
	}
	_, held := s.alarmed()
	for _, n := range s.view.Nodes() {
		if n.Name != cmp.Or(node, n.Name) {
			continue
		}
		for _, a := range n.Alarms {
			out := &droverv1.Alarm{
				Node: n.Name, Name: a.Name, Source: string(a.Source), Message: a.Message, Since: timestamppb.New(a.Since),
				Urgent: s.urgent(a), Response: s.response(n, held),
			}
			if !a.Expected.IsZero() {
				out.Expected = timestamppb.New(a.Expected)
			}
			alarms = append(alarms, out)
		}
	}
	return alarms
}
