package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	watchInterval = 500 * time.Millisecond
	renewInterval = 5 * time.Second
	// A registration lasts baseTTL longer than the faults of a step, which may keep renewals away.
	baseTTL = 30 * time.Second
	maxTTL  = time.Hour
)

var errHalted = errors.New("halted by drover drill halt")

// registration is a drill's claim on the nodes.
type registration struct {
	place   Place
	drill   *droverv1.Drill
	token   []byte
	ttl     time.Duration
	journal *journal
	lost    func(error) // called when the drill is over on a node
	nodes   []string
}

// begin registers the drill on the nodes in order, so that of two drills that start together exactly one goes ahead.
func (r *registration) begin(ctx context.Context, nodes []string) error {
	for _, node := range nodes {
		r.nodes = append(r.nodes, node) // a request without an answer may have arrived
		if err := r.renew(ctx, node); err != nil {
			return err
		}
	}
	return nil
}

func (r *registration) renew(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*askTimeout)
	defer cancel()
	_, err := r.place.Agent(node).BeginDrill(ctx, &droverv1.BeginDrillRequest{Node: node, Drill: r.drill, Ttl: durationpb.New(r.ttl), HaltToken: r.token})
	return err
}

// watch follows the nodes and renews the registration until stop is called. It ignores errors, which the faults cause.
func (r *registration) watch(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	for _, node := range r.nodes {
		watchers.Go(func() {
			for renewed := time.Now(); task.Sleep(ctx, watchInterval); {
				if status, _ := r.look(ctx, node); status.GetRunning() && time.Since(renewed) > renewInterval && r.renew(ctx, node) == nil {
					renewed = time.Now()
				}
			}
		})
	}
	return func() {
		cancel()
		watchers.Wait()
	}
}

// look returns a node's status, and records its faults.
func (r *registration) look(ctx context.Context, node string) (*droverv1.DrillStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	status, err := r.place.Agent(node).GetDrill(ctx, &droverv1.GetDrillRequest{Node: node})
	switch {
	case err != nil:
		return nil, err
	case status.GetDrill() == nil:
		r.journal.rebooted(node)
		return status, r.renew(ctx, node)
	case status.GetDrill().GetId() != r.drill.GetId():
		r.lost(errHalted) // and another drill has begun since
		return nil, errHalted
	case status.GetHalted():
		r.lost(errHalted)
	case !status.GetRunning():
		r.lost(fmt.Errorf("the drill expired on %s, which this command could not reach for %s", node, r.ttl))
	}
	r.journal.observe(status.GetFaults(), time.Until(status.GetNow().AsTime()))
	return status, nil
}

// await waits until the faults' nodes answer and a condition holds for each fault. A silent node may hide a fault.
func (r *registration) await(ctx context.Context, within time.Duration, faults []Fault, holds func(report.Fault) bool) bool {
	nodes := slices.DeleteFunc(slices.Clone(r.nodes), func(node string) bool {
		return !slices.ContainsFunc(faults, func(f Fault) bool { return f.Node == node })
	})
	look := func(ctx context.Context, node string) error {
		_, err := r.look(ctx, node)
		return err
	}
	return poll(ctx, within, func(ctx context.Context) bool {
		return askAll(ctx, askTimeout, nodes, look) == nil && r.journal.all(faults, holds)
	})
}

// halt heals all faults at once, also on nodes that they have cut off.
func (r *registration) halt(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	if r.place.Halt != nil {
		return r.place.Halt(ctx)
	}
	for _, node := range r.nodes {
		if _, err = r.look(ctx, node); err == nil {
			_, err = r.place.Agent(node).HaltDrill(ctx, new(droverv1.HaltDrillRequest))
			break
		}
	}
	return err
}

// end frees the nodes for the next drill.
func (r *registration) end(ctx context.Context, verdict string) error {
	return askAll(ctx, 3*askTimeout, r.nodes, func(ctx context.Context, node string) error {
		_, err := r.place.Agent(node).EndDrill(ctx, &droverv1.EndDrillRequest{Node: node, DrillId: r.drill.GetId(), Verdict: verdict})
		return err
	})
}
