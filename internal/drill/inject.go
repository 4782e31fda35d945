package drill

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	// holdTimeout is how long a move waits at a point for a lab's faults.
	holdTimeout = 30 * time.Second
	// lastPointWait allows for the points that a move reaches after the mesh has recorded its end.
	lastPointWait = 3 * time.Second
)

// trigger is the faults of a step that start together.
type trigger struct {
	point         string
	after         time.Duration
	byAgents, lab []Fault
}

func triggersOf(s Step) (triggers []trigger) {
	for _, f := range s.Faults {
		i := slices.IndexFunc(triggers, func(t trigger) bool { return t.point == f.At && t.after == f.spec.After })
		if i < 0 {
			i, triggers = len(triggers), append(triggers, trigger{point: f.At, after: f.spec.After})
		}
		if t := &triggers[i]; f.byLab {
			t.lab = append(t.lab, f)
		} else {
			t.byAgents = append(t.byAgents, f)
		}
	}
	return triggers
}

// injection starts the faults of one step. Its goroutines heal the lab's faults and return when their context ends.
type injection struct {
	nodes   *registration
	journal *journal
	step    Step
	timers  sync.WaitGroup // faults that wait for their time
	lab     sync.WaitGroup // the lab's faults, waiting for a point or in effect
}

// start arms the points and sets the timers. It returns when the faults without a point or a delay are in effect.
func (in *injection) start(ctx context.Context) error {
	triggers := triggersOf(in.step)
	for _, t := range triggers {
		if t.point == "" {
			continue
		}
		if err := in.request(ctx, in.step.nodeAt(t.point), t); err != nil {
			return fmt.Errorf("arming %s: %w", t.point, err)
		}
		if len(t.lab) > 0 {
			in.lab.Go(func() { in.fireAtPoint(ctx, t) })
		}
	}
	for _, t := range triggers {
		if t.after > 0 {
			in.timers.Go(func() { in.fireOnTime(ctx, t) })
		}
	}
	if i := slices.IndexFunc(triggers, func(t trigger) bool { return t.point == "" && t.after == 0 }); i >= 0 {
		in.fireOnTime(ctx, triggers[i])
	}
	return ctx.Err()
}

func (in *injection) request(ctx context.Context, node string, t trigger) error {
	req := &droverv1.InjectFaultsRequest{Node: node, DrillId: in.nodes.drill.GetId(), Point: t.point}
	for _, f := range t.byAgents {
		req.Faults = append(req.Faults, f.wire)
	}
	if t.point != "" && len(t.lab) > 0 {
		req.Hold = durationpb.New(holdTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	_, err := in.nodes.place.Agent(node).InjectFaults(ctx, req)
	return err
}

func (in *injection) fireOnTime(ctx context.Context, t trigger) {
	if !task.Sleep(ctx, t.after) {
		return
	}
	if len(t.byAgents) > 0 {
		via := in.nodes.drill.GetOrigin()
		if in.nodes.place.Lab != nil { // the origin may have lost power
			via = t.byAgents[0].Node
		}
		var err error
		// An agent may be restarting. A fault that came any later could overlap others in a way that was not planned.
		poll(ctx, recoveryTime, func(ctx context.Context) bool {
			err = in.request(ctx, via, t)
			return !unavailable(err)
		})
		if err != nil {
			in.journal.explain(t.byAgents, err.Error())
		}
	}
	in.injectInLab(ctx, t.lab)
}

func (in *injection) fireAtPoint(ctx context.Context, t trigger) {
	node := in.step.nodeAt(t.point)
	for task.Sleep(ctx, pollInterval/4) {
		if status, _ := in.nodes.look(ctx, node); slices.Contains(status.GetHeldPoints(), t.point) {
			in.nodes.await(ctx, askTimeout, t.byAgents, attempted) // the lab's faults may end the agent that starts these
			in.injectInLab(ctx, t.lab)
			_ = in.disarm(ctx, node, t.point) // an agent that is gone holds no move
			return
		}
	}
}

func (in *injection) injectInLab(ctx context.Context, faults []Fault) {
	for _, f := range faults {
		id, began := f.wire.GetId(), time.Now()
		heal, err := in.nodes.place.Lab.Inject(ctx, f.wire)
		if err != nil {
			in.journal.update(id, func(f *report.Fault) { f.Healed, f.Detail = true, err.Error() })
			continue
		}
		in.journal.update(id, func(f *report.Fault) { f.Started = began })
		in.lab.Go(func() {
			task.Sleep(ctx, f.spec.For)
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), healTimeout)
			defer cancel()
			hit, detail, err := heal(ctx)
			if err != nil {
				detail = err.Error()
			}
			in.journal.update(id, func(f *report.Fault) { f.Hit, f.Healed, f.Ended, f.Detail = hit, err == nil, time.Now(), detail })
		})
	}
}

func (in *injection) disarm(ctx context.Context, node, point string) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	_, err := in.nodes.place.Agent(node).DisarmPoints(ctx, &droverv1.DisarmPointsRequest{Node: node, DrillId: in.nodes.drill.GetId(), Point: point})
	return err
}

// disarmMissed cancels the points that the finished move did not reach, so that they cannot fire in a later step.
func (in *injection) disarmMissed(ctx context.Context, within time.Duration) error {
	in.nodes.await(ctx, lastPointWait, in.step.Faults, attempted)
	for _, f := range in.step.Faults {
		if f.At == "" || in.journal.all([]Fault{f}, attempted) {
			continue
		}
		node := in.step.nodeAt(f.At)
		if !poll(ctx, within, func(ctx context.Context) bool { return in.disarm(ctx, node, f.At) == nil }) {
			return fmt.Errorf("%s does not answer", node)
		}
		in.journal.explain([]Fault{f}, "the move did not reach "+f.At)
	}
	return nil
}

func gone(f report.Fault) bool { return !f.Remains() }

func unavailable(err error) bool { return err != nil && api.AsError(err).Code == api.Unavailable }
