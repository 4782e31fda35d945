package drills

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/node/events"
)

func (s *Service) emit(d *droverv1.Drill, eventType, reason, message string) {
	s.Log.Info("drill: "+message, "drill", d.GetName(), "pod", d.GetPod())
	s.Events.Emit(events.Event{Type: eventType, Reason: reason, Pod: d.GetPod(), Message: "drill " + d.GetName() + ": " + message})
}

// reportFaults derives events from the faults' statuses, because a fault can start and end while the agent is down.
func (s *Service) reportFaults(r *droverv1.DrillRegistration) {
	faults, _ := s.faults(r) // GetDrill returns the error
	for _, f := range faults {
		name := describe(f.GetFault())
		switch started := f.GetStarted(); {
		case started != nil:
			s.reportFault(r.GetDrill(), f, started, events.Warning, "FaultInjected", name)
			if f.GetHealed() {
				s.reportFault(r.GetDrill(), f, f.GetEnded(), events.Normal, "FaultHealed", name+" has ended: "+f.GetDetail())
			}
		case f.GetHealed():
			s.reportFault(r.GetDrill(), f, f.GetEnded(), events.Warning, "FaultFailed", name+" did not start: "+f.GetDetail())
		}
	}
}

// reportFault gives an event a fixed id, so that the next agent does not repeat it.
func (s *Service) reportFault(d *droverv1.Drill, f *droverv1.FaultStatus, at *timestamppb.Timestamp, eventType, reason, message string) {
	id := strings.Join([]string{s.Node.Name, d.GetId(), f.GetFault().GetId(), reason}, "/")
	s.mu.Lock()
	known := s.reported[id]
	s.reported[id] = true
	s.mu.Unlock()
	if known {
		return
	}
	s.Events.AddEvent(s.Node.Name, &droverv1.Event{
		Id: id, Time: cmp.Or(at, timestamppb.Now()), Type: eventType, Reason: reason, Kind: events.KindPod, Name: d.GetPod(), Node: s.Node.Name,
		Message: "drill " + d.GetName() + ": " + message,
	})
}

// describe returns a phrase such as "pause agent on ams for 5s".
func describe(f *droverv1.Fault) string {
	text := strings.TrimSpace(f.GetKind()+" "+f.GetProcess()) + " on " + f.GetNode()
	if peers := f.GetPeers(); len(peers) > 0 {
		text += " toward " + strings.Join(peers, ", ")
	}
	if d := f.GetDuration().AsDuration(); d > 0 {
		text += " for " + d.String()
	}
	return text
}
