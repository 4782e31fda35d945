package drills

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	kindPanic = "panic"

	// startTimeout limits the start of a node's faults.
	startTimeout = 15 * time.Second
	// cutAnswerWait is how long to wait for a node whose faults may keep it from answering. It covers the way there and the start
	// of a worker. Waiting for longer would use up the fault's time.
	cutAnswerWait = time.Second
	// renewalGrace is how long a registration outlasts a fault, which may have kept renewals away.
	renewalGrace = 15 * time.Second
)

// InjectFaults implements [api.Drills].
func (s *Service) InjectFaults(ctx context.Context, req *droverv1.InjectFaultsRequest) (*droverv1.InjectFaultsResponse, error) {
	what, r := "injecting faults on "+s.Node.Name, s.registration()
	req = proto.CloneOf(req)
	affected := req.GetPoint() != "" // a point delays this node's move
	for _, f := range req.GetFaults() {
		f.Node = cmp.Or(f.GetNode(), s.Node.Name)
		affected = affected || f.GetNode() == s.Node.Name
	}
	if affected && !s.Enabled {
		return nil, api.Errorf(api.FailedPrecondition, what, "the node does not allow drills").
			WithCure("set drills: {enabled: true} in its configuration, and restart its agent")
	}
	if err := s.checkRunning(r, req.GetDrillId()); err != nil {
		return nil, err
	}
	if err := checkInject(req, r); err != nil {
		return nil, api.Errorf(api.InvalidArgument, what, "%w", err)
	}
	if req.GetPoint() != "" {
		return new(droverv1.InjectFaultsResponse), s.arm(req)
	}
	panics, err := s.inject(ctx, r, req.GetFaults())
	if panics { // the HTTP server would recover a panic of this goroutine
		s.Tasks.Go(func(context.Context) { panic("a drill asked for a panic") })
	}
	return new(droverv1.InjectFaultsResponse), err
}

// inject starts faults, and reports whether the caller must panic. This node's faults come last, as they may cut it off.
func (s *Service) inject(ctx context.Context, r *droverv1.DrillRegistration, faults []*droverv1.Fault) (panics bool, err error) {
	byNode := map[string][]*droverv1.Fault{}
	for _, f := range faults {
		byNode[f.GetNode()] = append(byNode[f.GetNode()], f)
	}
	peers := slices.DeleteFunc(slices.Sorted(maps.Keys(byNode)), func(node string) bool { return node == s.Node.Name })
	peerErr := task.TellAll(ctx, peers, task.Bounds{Timeout: startTimeout}, func(_ context.Context, node string) error {
		return s.startOnPeer(r, node, byNode[node]) // the request outlasts the caller's, which a fault may end
	}).FirstErr()
	if own := byNode[s.Node.Name]; len(own) > 0 {
		panics, err = s.startHere(ctx, r, own)
	}
	return panics, errors.Join(err, peerErr)
}

func (s *Service) startOnPeer(r *droverv1.DrillRegistration, node string, faults []*droverv1.Fault) error {
	mayCut := slices.ContainsFunc(faults, func(f *droverv1.Fault) bool { return stopsAgent(f) || slices.Contains(f.GetPeers(), s.Node.Name) })
	answer := make(chan error, 1)
	s.Tasks.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, startTimeout)
		defer cancel()
		_, err := s.Peer(node).InjectFaults(ctx, &droverv1.InjectFaultsRequest{DrillId: r.GetDrill().GetId(), Faults: faults})
		if refused(err) {
			for _, f := range faults {
				s.recordFailure(r, f, err)
			}
		} else if mayCut && err != nil && api.AsError(err).Code != api.Aborted {
			err = nil // only the node itself can tell what happened
		}
		answer <- err
	})
	var timeout <-chan time.Time
	if mayCut {
		timeout = time.After(cutAnswerWait)
	}
	select {
	case err := <-answer:
		return err
	case <-timeout:
		return nil
	}
}

// refused reports whether a node has rejected a whole request, and so has no record of its faults.
func refused(err error) bool {
	return err != nil && slices.Contains([]api.Code{api.InvalidArgument, api.NotFound, api.FailedPrecondition}, api.AsError(err).Code)
}

func stopsAgent(f *droverv1.Fault) bool { return f.GetKind() == kindPanic || f.GetProcess() == "agent" }

func (s *Service) startHere(ctx context.Context, r *droverv1.DrillRegistration, faults []*droverv1.Fault) (panics bool, err error) {
	ctx = context.WithoutCancel(ctx) // the first fault may cut off the caller
	var first, last []*droverv1.Fault
	var longest time.Duration
	known, err := s.faults(s.registration())
	if err != nil {
		return false, err
	}
	for _, f := range faults {
		longest = max(longest, f.GetDuration().AsDuration())
		switch {
		case has(known, f):
		case stopsAgent(f):
			last = append(last, f)
		default:
			first = append(first, f)
		}
	}
	if len(known)+len(first)+len(last) > maxFaults {
		return false, api.Errorf(api.InvalidArgument, "", "a drill can inject at most %d faults on one node", maxFaults)
	}

	s.changing.Lock()
	s.endIfOver(ctx) // a worker that starts after the halt datagram would not see it
	err = s.extend(ctx, r.GetDrill().GetId(), longest+renewalGrace)
	s.starting.RLock()
	defer s.starting.RUnlock()
	s.changing.Unlock()
	if err != nil {
		return false, err
	}

	var starts errgroup.Group
	for _, f := range first {
		starts.Go(func() error { return s.start(ctx, r, f) })
	}
	err = starts.Wait()
	for _, f := range last {
		_ = s.Events.Flush() // the log reports its own failures
		if f.GetKind() == kindPanic {
			panics = s.record(r, &droverv1.FaultStatus{Fault: f, Hit: true, Started: timestamppb.Now(), Detail: "the agent panicked"}) || panics
		} else {
			err = errors.Join(err, s.start(ctx, r, f))
		}
	}
	return panics, err
}

func (s *Service) start(ctx context.Context, r *droverv1.DrillRegistration, f *droverv1.Fault) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout+f.GetDuration().AsDuration()) // the fault may pause this agent
	defer cancel()
	if err := s.Faults.Start(ctx, r.GetDrill(), r.GetHaltToken(), f); err != nil {
		s.recordFailure(r, f, err)
		return api.Errorf(api.Aborted, "injecting "+describe(f), "%w", err)
	}
	return nil
}

func (s *Service) recordFailure(r *droverv1.DrillRegistration, f *droverv1.Fault, err error) {
	s.record(r, &droverv1.FaultStatus{Fault: f, Detail: events.Clip(err.Error())})
}

// record keeps the outcome of a fault that has no worker, unless it has one already or the drill has ended.
func (s *Service) record(r *droverv1.DrillRegistration, f *droverv1.FaultStatus) (added bool) {
	f.Healed, f.Ended = true, timestamppb.Now()
	_, err := s.update(r.GetDrill().GetId(), func(r *droverv1.DrillRegistration) error {
		if added = !has(r.GetFaults(), f.GetFault()) && len(r.GetFaults()) < maxFaults; added {
			r.Faults = append(r.Faults, f)
		}
		return nil
	})
	return added && err == nil
}
