// Package room lets the leader move the sleeping pods that should wake to nodes that have the memory.
package room

import (
	"context"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node/events"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// pause follows each attempt.
const pause = 5 * time.Second

// Finder moves those pods.
type Finder struct {
	State     cluster.State
	Leads     func() bool
	Readiness func() cluster.Readiness
	Measured  func() state.Measurements
	Move      func(ctx context.Context, p state.Pod, node string) error
	Emit      func(events.Event)

	busy sync.Map // by UID
}

// Run works until ctx ends.
func (f *Finder) Run(ctx context.Context) {
	var moves sync.WaitGroup
	defer moves.Wait()
	task.Loop{Wake: task.On(f.State.Watch(ctx))}.RunTimed(ctx, func(ctx context.Context) (again time.Duration, _ error) {
		if !f.Leads() {
			return 0, nil
		}
		for _, p := range f.State.View().NeedingRoom() {
			again = time.Second // memory becomes free without a commit
			if _, taken := f.busy.LoadOrStore(p.UID, true); !taken {
				moves.Go(func() {
					defer f.busy.Delete(p.UID)
					f.place(ctx, p)
					task.Sleep(ctx, pause)
				})
			}
		}
		return again, nil
	})
}

// place tries the nodes that fit, the best first, because only each node knows how much of its memory is really free.
func (f *Finder) place(ctx context.Context, p state.Pod) {
	refused, why := map[string]string{}, "no other node fits it; see drover pod explain "+p.Name
	for ctx.Err() == nil {
		v := f.State.View()
		if now, _ := v.PodByUID(p.UID); now.Epoch != p.Epoch || now.Migration != "" || now.Sleep == nil || !now.Sleep.NeedsRoom {
			return
		}
		to := state.Schedule(v, state.Request{Pod: &p, Ready: f.Readiness(), Measured: f.Measured(), Exclude: refused}).Node
		if to == "" {
			f.Emit(events.Event{Type: events.Warning, Reason: "WakeBlocked", Pod: p.Name, Series: "wake", Message: p.Node + " lacks the memory to wake it, and " + why})
			return
		}
		err := f.Move(ctx, p, to)
		if err == nil {
			return
		}
		refused[to], why = err.Error(), "its move has failed: "+err.Error()
	}
}
