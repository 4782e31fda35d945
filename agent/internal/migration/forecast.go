package migration

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/converge"
)

// forecast looks at the pod and at the path to the target, and says what the move would take.
func (m *Manager) forecast(ctx context.Context, ahead migrate.Preflight) (*api.Forecast, error) {
	p := ahead.Plan
	look, err := m.MemSync.Sample(ctx, p.Pod)
	if err != nil {
		return nil, err
	}
	limit := float64(p.Terms.Bandwidth)
	if limit == 0 { // the padding would not keep to one
		if _, err := m.Transport.Warm(ctx, p.Target); err != nil {
			return nil, err
		}
	}
	if look.Rate = m.Transport.Rate(p.Target); limit > 0 && (look.Rate == 0 || look.Rate > limit) {
		look.Rate = limit
	}
	if look.Rate == 0 {
		return nil, errors.New("the path is too young to know its speed")
	}
	f := ahead.Forecast(look)
	return &api.Forecast{
		Mode: string(p.Mode), TotalMS: api.Milliseconds(f.Took + usualRest), DowntimeMS: api.Milliseconds(f.Left + usualRest), Bytes: f.Bytes,
		Rounds: f.Rounds, Converges: f.Converges, DirtyRate: f.DirtyRate, LinkRate: look.Rate, Answer: string(cmp.Or(p.Terms.OnDivergence, converge.Answers()[0])),
		CPUPct: percent(f.Then.Share), Why: f.Then.Why,
	}, nil
}

// usualRest is the usual downtime besides transfers.
const usualRest = 150 * time.Millisecond
