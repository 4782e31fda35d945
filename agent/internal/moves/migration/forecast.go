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

const (
	// fixedDowntime is the typical downtime apart from transfers and round trips.
	fixedDowntime = 150 * time.Millisecond
	// moveRTTs is roughly how many round trips a move spends on requests, commits and slow start.
	moveRTTs = 15
)

// durations adds to the transfers of a move what it takes on a link of any rate. While the pod is frozen, its last bytes travel one
// way, and the commit takes a round trip.
func durations(f converge.Outlook, rtt time.Duration) (total, downtime time.Duration) {
	return f.Took + fixedDowntime + moveRTTs*rtt, f.Left + fixedDowntime + rtt/2 + rtt
}

// forecast samples the pod and the link to the target, and estimates the move's duration and downtime.
func (m *Manager) forecast(ctx context.Context, result migrate.Preflight) (*api.Forecast, error) {
	p := result.Plan
	sample, err := m.MemSync.Sample(ctx, p.Pod)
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
	f := result.Forecast(sample)
	total, downtime := durations(f, m.Transport.RTT(p.Target))
	return &api.Forecast{
		Mode: string(p.Mode), TotalMS: api.Milliseconds(total), DowntimeMS: api.Milliseconds(downtime), Bytes: f.Bytes,
		Rounds: f.Rounds, Converges: f.Converges, DirtyRate: f.DirtyRate, LinkRate: sample.Rate,
		Answer: string(cmp.Or(p.Terms.OnDivergence, converge.Answers()[0])),
		CPUPct: percent(f.Then.Share), Why: f.Then.Why,
	}, nil
}
