package drills

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// pollInterval is how often a node in a drill looks at its faults, its expiry and the halt signal.
const pollInterval = 200 * time.Millisecond

// Faults runs this node's faults.
type Faults interface {
	// Start returns when the fault is in effect. Starting it again does nothing.
	Start(ctx context.Context, drill *droverv1.Drill, haltToken []byte, f *droverv1.Fault) error
	Statuses(drillID string) ([]*droverv1.FaultStatus, error)
	HealAll(ctx context.Context) error
	Unsupported() map[string]string
}

// Witness records when the drill's pod runs on this node.
type Witness interface {
	Watch(ctx context.Context, drillID, pod string, until time.Time) error
	Inspect(ctx context.Context, drillID string) (*droverv1.PodInspection, error)
	Stop() error
}

// Config is what a Service needs.
type Config struct {
	Node    *node.Node
	Enabled bool // whether this node allows faults
	State   interface{ View() state.View }
	Faults  Faults
	Witness Witness
	Signal  HaltSignal
	Peer    func(node string) api.Drills
	Tasks   *task.Group
	Events  *events.Log
	Log     *slog.Logger
}

// Service implements [api.Drills] for this node.
type Service struct {
	Config
	begun chan struct{} // wakes Run

	changing sync.Mutex   // held while a drill begins, is renewed or ends
	starting sync.RWMutex // shared while faults start, so that healing misses none

	mu       sync.Mutex                  // moves take it at every point, so nothing slow happens under it
	current  *droverv1.DrillRegistration // nil before the first drill; replaced, never modified
	expires  time.Time                   // of current, by the monotonic clock
	held     map[string]context.CancelFunc
	reported map[string]bool // the ids of the events about faults
}

var _ api.Drills = (*Service)(nil)

// newService returns a Service that continues the drill of the previous agent, if there is one.
func newService(c Config) *Service {
	current, err := load(c.Node.RunDir)
	if err != nil {
		c.Log.Error("ignoring the last drill; its faults end at their deadlines", "err", err)
	}
	return &Service{
		Config: c, begun: make(chan struct{}, 1), current: current, expires: task.Deadline(current.GetExpires().AsTime()),
		held: map[string]context.CancelFunc{}, reported: map[string]bool{},
	}
}

// Run records the events of faults, and ends a drill that expires or is halted, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for ctx.Err() == nil {
		s.changing.Lock()
		s.endIfOver(ctx)
		s.changing.Unlock()
		if r := s.registration(); r.GetRunning() {
			s.reportFaults(r)
			task.Sleep(ctx, pollInterval)
			continue
		}
		select {
		case <-s.begun:
		case <-ctx.Done():
		}
	}
}

// Running returns the drill that is running, or nil.
func (s *Service) Running() *api.RunningDrill {
	r := s.registration()
	if !r.GetRunning() {
		return nil
	}
	d := r.GetDrill()
	return &api.RunningDrill{ID: d.GetId(), Name: d.GetName(), Pod: d.GetPod(), Origin: d.GetOrigin(), Started: d.GetStarted().AsTime()}
}

// BeginDrill implements [api.Drills].
func (s *Service) BeginDrill(ctx context.Context, req *droverv1.BeginDrillRequest) (*droverv1.DrillStatus, error) {
	what := "registering the drill on " + s.Node.Name
	if err := checkBegin(req); err != nil {
		return nil, api.Errorf(api.InvalidArgument, what, "%w", err)
	}
	s.changing.Lock()
	defer s.changing.Unlock()
	s.endIfOver(ctx)
	var err error
	switch r := s.registration(); {
	case r.GetDrill().GetId() == req.GetDrill().GetId():
		err = s.extend(ctx, r.GetDrill().GetId(), req.GetTtl().AsDuration())
	case r.GetRunning():
		d := r.GetDrill()
		err = api.Errorf(api.AlreadyExists, what, "the drill %s is already running, started on %s for pod %s", d.GetName(), d.GetOrigin(), d.GetPod()).
			WithCure("wait for it, or end it with drover drill halt")
	default:
		err = s.begin(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	return s.status()
}

func (s *Service) begin(ctx context.Context, req *droverv1.BeginDrillRequest) error {
	d, expires := proto.CloneOf(req.GetDrill()), time.Now().Add(req.GetTtl().AsDuration())
	if d.GetStarted() == nil {
		d.Started = timestamppb.Now()
	}
	r := &droverv1.DrillRegistration{
		Drill: d, Running: true, Expires: timestamppb.New(expires), HaltToken: req.GetHaltToken(), Node: s.Node.Name, Agents: map[string]string{},
	}
	for _, n := range s.State.View().Nodes() {
		r.Agents[n.Name] = n.Addr.String()
	}
	if err := s.Signal.Listen(r.GetHaltToken()); err != nil {
		s.Log.Warn("a halt will reach this node's agent only through its API", "err", err)
	}
	err := s.Witness.Watch(ctx, d.GetId(), d.GetPod(), expires)
	if err == nil {
		err = save(s.Node.RunDir, r)
	}
	if err != nil {
		return fmt.Errorf("registering the drill on %s: %w", s.Node.Name, errors.Join(err, s.Witness.Stop(), s.Signal.Close()))
	}
	s.mu.Lock()
	s.current, s.expires = r, expires
	clear(s.reported)
	s.mu.Unlock()
	select {
	case s.begun <- struct{}{}:
	default:
	}
	if d.GetOrigin() == s.Node.Name {
		s.emit(d, events.Normal, "DrillStarted", "started as "+d.GetId())
	}
	return nil
}

// extend makes the registration last for at least d from now. The caller holds changing.
func (s *Service) extend(ctx context.Context, id string, d time.Duration) error {
	r, err := s.update(id, func(r *droverv1.DrillRegistration) error {
		s.expires = time.Now().Add(max(d, time.Until(s.expires)))
		r.Expires = timestamppb.New(s.expires)
		return nil
	})
	if err != nil {
		return err
	}
	return s.Witness.Watch(ctx, id, r.GetDrill().GetPod(), r.GetExpires().AsTime())
}

// GetDrill implements [api.Drills].
func (s *Service) GetDrill(context.Context, *droverv1.GetDrillRequest) (*droverv1.DrillStatus, error) {
	return s.status()
}

func (s *Service) status() (*droverv1.DrillStatus, error) {
	s.mu.Lock()
	r, held := s.current, slices.Sorted(maps.Keys(s.held))
	s.mu.Unlock()
	faults, err := s.faults(r)
	if err != nil {
		return nil, err
	}
	status := &droverv1.DrillStatus{
		Node: s.Node.Name, Enabled: s.Enabled, Drill: r.GetDrill(), Running: r.GetRunning(), Halted: r.GetHalted(), Faults: faults, HeldPoints: held,
	}
	if s.Enabled {
		status.Unsupported = s.Faults.Unsupported()
	}
	status.Now = timestamppb.Now()
	return status, nil
}

// faults returns the faults of a drill on this node, each once.
func (s *Service) faults(r *droverv1.DrillRegistration) ([]*droverv1.FaultStatus, error) {
	if r == nil {
		return nil, nil
	}
	all, err := s.Faults.Statuses(r.GetDrill().GetId())
	for _, f := range r.GetFaults() {
		if !has(all, f.GetFault()) {
			all = append(all, f)
		}
	}
	return all, err
}

func has(all []*droverv1.FaultStatus, f *droverv1.Fault) bool {
	return slices.ContainsFunc(all, func(s *droverv1.FaultStatus) bool { return s.GetFault().GetId() == f.GetId() })
}

// InspectPod implements [api.Drills].
func (s *Service) InspectPod(ctx context.Context, req *droverv1.InspectPodRequest) (*droverv1.PodInspection, error) {
	if err := s.checkKnown(s.registration(), req.GetDrillId()); err != nil {
		return nil, err
	}
	return s.Witness.Inspect(ctx, req.GetDrillId())
}
