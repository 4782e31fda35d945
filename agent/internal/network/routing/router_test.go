package routing

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
)

// countedPlane counts the calls of apply.
type countedPlane struct {
	sets atomic.Int64
	busy atomic.Bool
}

func (p *countedPlane) apply(context.Context, plan) error {
	p.sets.Add(1)
	if p.busy.Load() {
		return errors.New("the kernel is busy")
	}
	return nil
}

func (p *countedPlane) Flushed(ctx context.Context, _ chan<- struct{}) error {
	<-ctx.Done()
	return nil
}

func (p *countedPlane) afterFlush(context.Context) {}

func (p *countedPlane) due() <-chan struct{} { return nil }

func (p *countedPlane) interval() time.Duration { return reconcileInterval }

func TestReconcileSkipsUnrelatedCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, p := &agenttest.Instant{Machine: state.New()}, &countedPlane{}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { defer close(ended); reconcile(ctx, "ams", l, p, slog.New(slog.DiscardHandler)) }()
		sets := func(c state.Command) int64 {
			synctest.Wait()
			before := p.sets.Load()
			if c != nil {
				_, _ = l.Propose(ctx, c)
			}
			synctest.Wait()
			return p.sets.Load() - before
		}
		sets(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
		fra := state.Node{Name: "fra", Site: "fra", Addr: netip.MustParseAddrPort("10.77.2.1:7400")}
		require.EqualValues(t, 1, sets(state.RegisterNode{Node: fra}))
		fra.Version = "2"
		require.Zero(t, sets(state.RegisterNode{Node: fra}), "this commit changes no route")

		p.busy.Store(true)
		fra.Addr = netip.MustParseAddrPort("10.77.3.1:7400")
		require.EqualValues(t, 1, sets(state.RegisterNode{Node: fra}))
		p.busy.Store(false)
		fra.Version = "3"
		require.EqualValues(t, 1, sets(state.RegisterNode{Node: fra}), "a failure is retried")

		before := p.sets.Load()
		for i := range 25 { // commits must not postpone the periodic repair
			<-time.After(time.Second)
			fra.Version = string(rune('a' + i))
			sets(state.RegisterNode{Node: fra})
		}
		require.EqualValues(t, 2, p.sets.Load()-before)
		cancel()
		<-ended
	})
}
