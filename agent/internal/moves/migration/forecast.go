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

// forecast samples the pod and the link to the target, and estimates the move's duration and downtime.
func (m *Manager) forecast(ctx context.Context, result migrate.Preflight) (*api.Forecast, error) {
	p := result.Plan
	sample, err := converge.Look{Over: time.Second}, error(nil)
	if p.Pod.Sleep == nil { // otherwise its memory counts among its files
		sample, err = m.MemSync.Sample(ctx, p.Pod)
	}
	if err != nil {
		return nil, err
	}
	limit := float64(p.Terms.Bandwidth)
	if limit == 0 { // the warm-up traffic would ignore a bandwidth limit
		if err := m.Transport.Measure(ctx, p.Target); err != nil {
			return nil, err
		}
	}
	if sample.Rate = m.Transport.Rate(p.Target); limit > 0 && (sample.Rate == 0 || sample.Rate > limit) {
		sample.Rate = limit
	}
	if sample.Rate == 0 {
		return nil, errors.New("the link's speed has not been measured yet")
	}
	model := costs{facts: result.Facts, rtt: m.Transport.RTT(p.Target), lossy: m.Transport.Lossy(p.Target)}
	handover := result.Handover(m.Config.Ledger.View().FeatureLevel())
	if handover == migrate.HandoverCommitted {
		model.commit = cmp.Or(result.Offer.Commit, model.rtt)
	}
	sample.Images = model.images()
	f := result.Forecast(sample)
	if p.Mode == migrate.PreCopy && f.Converges && f.Rounds > 0 {
		f.Left = min(f.Left, trailed(sample))
	}
	total, downtime := model.durations(f)
	return &api.Forecast{
		Mode: string(p.Mode), TotalMS: api.Milliseconds(total), DowntimeMS: api.Milliseconds(downtime), Bytes: f.Bytes,
		Rounds: f.Rounds, Converges: f.Converges, DirtyRate: f.DirtyRate, LinkRate: sample.Rate,
		Answer: string(cmp.Or(p.Terms.OnDivergence, converge.Answers()[0])),
		CPUPct: percent(f.Then.Share), Why: f.Then.Why, Handover: string(handover),
	}, nil
}
