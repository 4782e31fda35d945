package drills

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/bounded"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	healTimeout = 15 * time.Second
	// confirmTimeout is how long a halt keeps asking a node. It allows for a restart of the node's agent.
	confirmTimeout = 10 * time.Second
)

// EndDrill implements [api.Drills].
func (s *Service) EndDrill(ctx context.Context, req *droverv1.EndDrillRequest) (*droverv1.DrillStatus, error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	s.endIfOver(ctx)
	r := s.registration()
	if err := s.checkKnown(r, req.GetDrillId()); err != nil {
		return nil, err
	}
	err := s.end(ctx, false)
	if d := r.GetDrill(); r.GetRunning() && d.GetOrigin() == s.Node.Name {
		s.emit(d, events.Normal, "DrillEnded", cmp.Or(req.GetVerdict(), "ended"))
	}
	if err != nil {
		return nil, err
	}
	return s.status()
}

// end ends the registration, if it is running, and heals all faults. The caller holds changing.
func (s *Service) end(ctx context.Context, halted bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), healTimeout)
	defer cancel()
	d := s.registration().GetDrill()
	_, notRunning := s.update(d.GetId(), func(r *droverv1.DrillRegistration) error {
		r.Running, r.Halted = false, halted
		s.disarm(r, "")
		return nil
	})
	if notRunning == nil && halted && d.GetOrigin() == s.Node.Name {
		s.emit(d, events.Warning, "DrillHalted", "halted")
	}
	s.starting.Lock()
	defer s.starting.Unlock()
	err := errors.Join(s.Faults.HealAll(ctx), s.Witness.Stop(), s.Signal.Close())
	s.reportFaults(s.registration())
	if err != nil {
		return api.Errorf(api.Internal, "healing the faults on "+s.Node.Name, "%w", err).WithCure("try again with drover drill halt")
	}
	return nil
}

// isOver reports whether a running drill has expired, or was halted without a call to this agent.
func (s *Service) isOver(r *droverv1.DrillRegistration) bool {
	s.mu.Lock()
	expired := time.Now().After(s.expires)
	s.mu.Unlock()
	return r.GetRunning() && (expired || s.signalled(r))
}

func (s *Service) signalled(r *droverv1.DrillRegistration) bool {
	id, _ := bounded.ReadRecord(s.Node.RunPath(haltedFile)) // it rarely exists
	return string(id) == r.GetDrill().GetId() || s.Signal.Received()
}

// endIfOver ends a drill that is over. The caller holds changing.
func (s *Service) endIfOver(ctx context.Context) {
	r := s.registration()
	if !s.isOver(r) {
		return
	}
	halted := s.signalled(r)
	if d := r.GetDrill(); !halted && d.GetOrigin() == s.Node.Name {
		s.emit(d, events.Warning, "DrillExpired", "expired, because its command no longer renews it")
	}
	if err := s.end(ctx, halted); err != nil {
		s.Log.Error("ending a drill", "err", err)
	}
}

// HaltDrill implements [api.Drills].
func (s *Service) HaltDrill(ctx context.Context, req *droverv1.HaltDrillRequest) (*droverv1.HaltDrillResponse, error) {
	r := s.registration()
	// The drill may still run elsewhere if it has ended here. But of the nodes that a halt asks, only those in a drill need send.
	if id := r.GetDrill().GetId(); r != nil && id != req.GetSignalledDrillId() && (r.GetRunning() || !req.GetLocal()) {
		if err := s.Signal.Send(r); err != nil {
			s.Log.Warn("the halt may not reach nodes that are cut off", "err", err)
		}
	}
	s.changing.Lock()
	healErr := s.end(ctx, true)
	s.changing.Unlock()
	own, err := s.status()
	resp := &droverv1.HaltDrillResponse{Nodes: []*droverv1.DrillStatus{own}}
	if !req.GetLocal() {
		s.haltPeers(ctx, r.GetDrill().GetId(), resp)
	}
	if err := errors.Join(healErr, err); err != nil {
		return nil, err
	}
	return resp, nil
}

// haltPeers adds the answers of all other nodes to resp.
func (s *Service) haltPeers(ctx context.Context, signalled string, resp *droverv1.HaltDrillResponse) {
	var names []string
	for _, n := range s.State.View().Nodes() {
		names = append(names, n.Name)
	}
	if len(names) == 0 { // an agent that was restarted while cut off has no view yet
		for name := range s.registration().GetAgents() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	names = slices.DeleteFunc(names, func(name string) bool { return name == s.Node.Name })
	all := task.Bounds{Timeout: confirmTimeout, AtOnce: len(names)} // nodes that the drill has cut off must not delay the others
	answers := task.AskAll(ctx, names, all, func(ctx context.Context, node string) (*droverv1.DrillStatus, error) {
		return s.haltPeer(ctx, node, signalled)
	})
	resp.Nodes, resp.Unreachable = append(resp.Nodes, answers.Values()...), append(resp.Unreachable, answers.Silent()...)
}

// haltPeer fails if the node has not confirmed when ctx ends.
func (s *Service) haltPeer(ctx context.Context, node, signalled string) (*droverv1.DrillStatus, error) {
	for {
		resp, err := s.Peer(node).HaltDrill(ctx, &droverv1.HaltDrillRequest{Local: true, SignalledDrillId: signalled})
		switch {
		case len(resp.GetNodes()) > 0:
			return resp.GetNodes()[0], nil
		case refused(err): // its agent is too old for drills
			return &droverv1.DrillStatus{Node: node}, nil
		case !task.Sleep(ctx, pollInterval):
			s.Log.Warn("a node did not confirm the halt of a drill", "node", node, "err", err)
			return nil, ctx.Err()
		}
	}
}
