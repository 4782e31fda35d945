package drills

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/task"
)

// arm makes a request wait for its point.
func (s *Service) arm(req *droverv1.InjectFaultsRequest) error {
	_, err := s.update(req.GetDrillId(), func(r *droverv1.DrillRegistration) error {
		if slices.ContainsFunc(r.GetArmed(), func(a *droverv1.InjectFaultsRequest) bool { return proto.Equal(a, req) }) {
			return nil
		}
		if len(r.GetArmed()) >= maxArmed {
			return api.Errorf(api.InvalidArgument, "", "at most %d requests can wait for points on one node", maxArmed)
		}
		r.Armed = append(r.Armed, req)
		return nil
	})
	if err != nil {
		return err
	}
	connected := map[string]bool{s.Node.Name: true}
	for _, f := range req.GetFaults() {
		if node := f.GetNode(); !connected[node] {
			connected[node] = true
			s.Tasks.Go(func(ctx context.Context) { s.connect(ctx, node) })
		}
	}
	return nil
}

// connect opens the connection to a node now, so that no handshake delays its faults at the point.
func (s *Service) connect(ctx context.Context, node string) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	_, _ = s.Peer(node).GetDrill(ctx, new(droverv1.GetDrillRequest)) // the point tries again
}

// Reach is called when the move of a pod reaches a point. If the drill waits for that, Reach starts the faults and holds the move.
func (s *Service) Reach(ctx context.Context, pod, point string) {
	atPoint := func(a *droverv1.InjectFaultsRequest) bool { return a.GetPoint() == point }
	r := s.registration()
	if !s.Enabled || r.GetDrill().GetPod() != pod || !slices.ContainsFunc(r.GetArmed(), atPoint) || s.isOver(r) {
		return
	}
	holding, release := context.WithCancel(ctx)
	defer release()
	var faults []*droverv1.Fault
	var hold time.Duration
	r, err := s.update(r.GetDrill().GetId(), func(r *droverv1.DrillRegistration) error {
		for _, a := range r.GetArmed() {
			if atPoint(a) {
				faults, hold = append(faults, a.GetFaults()...), max(hold, a.GetHold().AsDuration())
			}
		}
		if r.Armed = slices.DeleteFunc(r.Armed, atPoint); hold > 0 {
			s.held[point] = release
		}
		return nil
	})
	if err != nil { // the drill has just ended
		return
	}
	s.emit(r.GetDrill(), events.Normal, "DrillPointReached", "the move has reached "+point)
	panics, err := s.inject(ctx, r, faults)
	if err != nil {
		s.Log.Warn("a drill's fault did not start", "point", point, "err", err)
	}
	if hold > 0 {
		task.Sleep(holding, hold)
		s.mu.Lock()
		delete(s.held, point)
		s.mu.Unlock()
	}
	if panics {
		panic("a drill asked for a panic at " + point)
	}
}

// DisarmPoints implements [api.Drills].
func (s *Service) DisarmPoints(_ context.Context, req *droverv1.DisarmPointsRequest) (*droverv1.DrillStatus, error) {
	_, err := s.update(req.GetDrillId(), func(r *droverv1.DrillRegistration) error { s.disarm(r, req.GetPoint()); return nil })
	if err != nil && api.AsError(err).Code == api.NotFound { // a drill that has ended has no points
		return nil, err
	}
	return s.status()
}

// disarm cancels one point, or all for "". The caller holds mu.
func (s *Service) disarm(r *droverv1.DrillRegistration, point string) {
	r.Armed = slices.DeleteFunc(r.Armed, func(a *droverv1.InjectFaultsRequest) bool { return point == "" || a.GetPoint() == point })
	for at, release := range s.held {
		if point == "" || at == point {
			release()
			delete(s.held, at)
		}
	}
}
