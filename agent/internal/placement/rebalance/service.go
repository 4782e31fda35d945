// Package rebalance carries out the plans of [state.PlanRebalance]: on request, and by itself for the pods that opt in. All of it
// runs on one server, see [cluster.Coordinator], so that two plans don't work against each other.
package rebalance

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"connectrpc.com/connect"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

const (
	what        = "rebalancing"
	maxSelector = 4096 // bytes
)

// Mover moves pods together, see [group.Coordinator].
type Mover interface {
	Move(ctx context.Context, members []group.Member, o api.MoveOptions, progress func(pod string) api.Progress) (api.GroupReport, error)
}

// Service implements the API's Rebalancing service, and runs the automatic loop.
type Service struct {
	Node   string
	Config configs.Rebalance
	// View returns the state with every pod that can be moved.
	View         func(context.Context) (state.View, error)
	Measure      func(context.Context) state.Measurements
	Measurer     *cluster.Measurer
	Readiness    func() cluster.Readiness
	RunningDrill func() *api.RunningDrill
	Peer         func(node string) *api.Client
	Mover        Mover
	Proposer     *cluster.Proposer
	Events       *events.Log
	Log          *slog.Logger

	running atomic.Pointer[context.CancelFunc]
	auto    *state.AutoRebalancer // nil while the loop is paused
}

// PlanRebalance returns a plan.
func (s *Service) PlanRebalance(ctx context.Context, req *droverv1.RebalanceRequest) (*droverv1.RebalanceReport, error) {
	sel, err := selectionOf(req)
	if err != nil {
		return nil, err
	}
	v, r, err := s.observe(ctx, sel)
	if err != nil {
		return nil, err
	}
	return reportOf(state.PlanRebalance(v, r), r), nil
}

// ApplyRebalance carries out a plan on the coordinator.
func (s *Service) ApplyRebalance(ctx context.Context, req *droverv1.RebalanceRequest, stream *connect.ServerStream[droverv1.RebalanceProgress]) error {
	sel, err := selectionOf(req)
	if err != nil {
		return err
	}
	if err := s.Proposer.Sync(ctx, what); err != nil {
		return err
	}
	if r := s.Proposer.View().Gate(state.RecordRebalance{}); !r.OK {
		return api.Errorf(api.FailedPrecondition, "", "%s", r.Reason).WithCure(r.Cure)
	}
	var sending sync.Mutex
	send := func(p *droverv1.RebalanceProgress) {
		sending.Lock()
		defer sending.Unlock()
		_ = stream.Send(p) // a caller that has gone also ends ctx
	}
	switch peer, err := s.coordinator(); {
	case err != nil:
		return err
	case peer != nil:
		return peer.ApplyRebalance(ctx, req, send)
	}
	return s.exclusively(ctx, func(ctx context.Context) error { return s.apply(ctx, sel, send) })
}

// CancelRebalance ends the coordinator's run.
func (s *Service) CancelRebalance(ctx context.Context, _ *droverv1.CancelRebalanceRequest) (*droverv1.CancelRebalanceResponse, error) {
	if cancel := s.running.Load(); cancel != nil {
		(*cancel)()
		return &droverv1.CancelRebalanceResponse{}, nil
	}
	peer, err := s.coordinator()
	if peer == nil {
		return nil, cmp.Or[error](err, api.Errorf(api.NotFound, "cancelling", "no rebalance is running"))
	}
	return &droverv1.CancelRebalanceResponse{}, peer.CancelRebalance(ctx)
}

// coordinator returns a client of the coordinator, or nil if that is this node. A server forwards only to an earlier name, so no
// request goes round in circles.
func (s *Service) coordinator() (peer *api.Client, err error) {
	switch node := cluster.Coordinator(s.Proposer.View(), s.Readiness()); node {
	case "":
		err = api.Errorf(api.Unavailable, what, "no server answers").WithCure("see drover status")
	case s.Node:
	default:
		peer = s.Peer(node)
	}
	return peer, err
}

// exclusively calls run unless another run is in progress.
func (s *Service) exclusively(ctx context.Context, run func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !s.running.CompareAndSwap(nil, &cancel) {
		return api.Errorf(api.FailedPrecondition, what, "another rebalance is running on %s", s.Node).
			WithCure("try again when its moves have ended: drover migration ls")
	}
	defer s.running.Store(nil)
	return run(ctx)
}

// A selection says which pods may move, and how many.
type selection struct {
	matches  func(state.View, state.Pod) bool
	maxMoves int
	failed   map[string]bool // by UID
}

func selectionOf(req *droverv1.RebalanceRequest) (selection, error) {
	if len(req.GetSelector()) > maxSelector {
		return selection{}, api.Errorf(api.InvalidArgument, what, "the selector is longer than %d bytes", maxSelector)
	}
	selector, err := labels.Parse(req.GetSelector())
	if err != nil {
		return selection{}, api.Errorf(api.InvalidArgument, what, "invalid selector: %v", err).WithCure("name labels, such as app=shop")
	}
	if n := req.GetMaxMoves(); n < 0 || n > state.MaxRebalanced {
		return selection{}, api.Errorf(api.InvalidArgument, what, "the limit of moves must be from 1 to %d, not %d", state.MaxRebalanced, n)
	}
	matches := func(v state.View, p state.Pod) bool {
		return selector.Matches(labels.Set(v.PodLabels(p.Name))) && (req.GetNamespace() == "" || req.GetNamespace() == group.NamespaceOf(p))
	}
	return selection{matches: matches, maxMoves: cmp.Or(int(req.GetMaxMoves()), state.MaxRebalanced), failed: map[string]bool{}}, nil
}

// observe returns the planner's inputs as they are now.
func (s *Service) observe(ctx context.Context, sel selection) (state.View, state.RebalanceRequest, error) {
	measured := s.Measure(ctx) // first, because it takes longest
	v, err := s.View(ctx)
	return v, s.request(v, sel, measured), err
}

func (s *Service) request(v state.View, sel selection, measured state.Measurements) state.RebalanceRequest {
	only := func(p state.Pod) bool { return !sel.failed[p.UID] && sel.matches(v, p) }
	return state.RebalanceRequest{Measured: measured, Ready: s.Measurer.ForArrivals(s.Readiness()), Only: only, MaxMoves: sel.maxMoves}
}
