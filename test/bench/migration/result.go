package migration

import (
	"slices"

	"github.com/drover-mesh/drover/agent/api"
)

// Result is what a benchmark found. Its JSON names are stable.
type Result struct {
	Workload string  `json:"workload"`
	Memory   int64   `json:"memory_bytes"`
	Writes   float64 `json:"writes_per_s"`
	RateBit  int64   `json:"rate_bit"` // of the link; 0 is unlimited
	RTTms    float64 `json:"rtt_ms"`
	Mode     string  `json:"mode"`
	CutMS    float64 `json:"cut_ms"` // for which the link was cut in each run, while memory followed the pod
	Machine  Machine `json:"machine"`
	Runs     []Trial `json:"runs"`
	Median   *Trial  `json:"median"` // of each number by itself; nil without a run

	ClientGapP95MS float64 `json:"client_gap_p95_ms"` // the longest gap if there are fewer than 20 runs

	ServersMS float64 `json:"servers_rtt_ms,omitempty"` // see [Options.Servers]
	Baseline  *Trial  `json:"baseline,omitempty"`       // the median of [Options.Baseline]
}

// Trial is one move, and what was seen of it.
type Trial struct {
	ClientGapMS  float64    `json:"client_gap_ms"`      // the longest that a client outside went without an answer
	FloorMS      float64    `json:"floor_ms"`           // dump and restore of the same program with 8 MiB on one host, without a wire
	DowntimeMS   float64    `json:"downtime_ms"`        // from the freeze to the resume
	TotalMS      float64    `json:"total_ms"`           // from the request to its end
	BytesSent    int64      `json:"bytes_sent"`         // by the move
	WireBytes    int64      `json:"wire_bytes"`         // from source to target on the link, with headers and what clients sent that way
	UniqueBytes  int64      `json:"unique_bytes"`       // pages that are present and not zero, each once
	FrozenBytes  int64      `json:"frozen_bytes"`       // sent while the pod was frozen
	Rounds       int        `json:"rounds"`             // of memory, while it ran
	Throughput   *float64   `json:"pod_throughput_pct"` // of a saturated pod while rounds go on; nil without rounds
	SlowdownMS   float64    `json:"slowdown_ms"`        // for which it was throttled
	LowestCPU    float64    `json:"lowest_cpu_pct"`     // that it had then, of what it used before
	Undone       string     `json:"undone,omitempty"`   // why the move was, if that was asked for on divergence
	TCPSurvived  bool       `json:"tcp_survived"`       // every connection that the clients had
	Lost         int64      `json:"lost"`               // acknowledged writes
	WrongKeys    int64      `json:"wrong_keys"`         // of CheckedKeys
	CheckedKeys  int64      `json:"checked_keys"`
	AgentPeakRSS int64      `json:"agent_peak_rss_bytes"` // of the larger of both agents
	AgentPeakOwn int64      `json:"agent_peak_own_bytes"` // without the pages of its program, which the page cache has
	Steps        []api.Step `json:"steps"`
	Against      []Rival    `json:"against"`

	Handover   string  `json:"handover,omitempty"`    // early or committed; a median has one if all runs agree
	ForecastMS float64 `json:"forecast_ms,omitempty"` // the downtime that a dry run expected
}

func newTrial() Trial { return Trial{Steps: []api.Step{}, Against: []Rival{}} }

// Rival is the same move by other means.
type Rival struct {
	Name        string  `json:"name"`
	ClientGapMS float64 `json:"client_gap_ms"` // of a client that connects again until it is answered
	TotalMS     float64 `json:"total_ms"`
	BytesSent   int64   `json:"bytes_sent"`
}

// median is the run whose every number is the median of the runs'; what must never be is the worst of theirs.
func median(runs []Trial) *Trial {
	if len(runs) == 0 {
		return nil
	}
	number := func(of func(Trial) float64) float64 { return middle(runs, of) }
	count := func(of func(Trial) int64) int64 {
		return int64(middle(runs, func(r Trial) float64 { return float64(of(r)) }))
	}
	most := func(of func(Trial) int64) int64 {
		return of(slices.MaxFunc(runs, func(a, b Trial) int { return int(of(a) - of(b)) }))
	}
	m := &Trial{
		ClientGapMS: number(func(r Trial) float64 { return r.ClientGapMS }),
		FloorMS:     number(func(r Trial) float64 { return r.FloorMS }),
		DowntimeMS:  number(func(r Trial) float64 { return r.DowntimeMS }),
		TotalMS:     number(func(r Trial) float64 { return r.TotalMS }),
		BytesSent:   count(func(r Trial) int64 { return r.BytesSent }),
		WireBytes:   count(func(r Trial) int64 { return r.WireBytes }),
		UniqueBytes: count(func(r Trial) int64 { return r.UniqueBytes }),
		FrozenBytes: count(func(r Trial) int64 { return r.FrozenBytes }),
		Rounds:      int(count(func(r Trial) int64 { return int64(r.Rounds) })),
		SlowdownMS:  number(func(r Trial) float64 { return r.SlowdownMS }),
		LowestCPU:   number(func(r Trial) float64 { return r.LowestCPU }),
		TCPSurvived: !slices.ContainsFunc(runs, func(r Trial) bool { return !r.TCPSurvived }),
		Lost:        most(func(r Trial) int64 { return r.Lost }), WrongKeys: most(func(r Trial) int64 { return r.WrongKeys }),
		CheckedKeys:  count(func(r Trial) int64 { return r.CheckedKeys }),
		AgentPeakRSS: count(func(r Trial) int64 { return r.AgentPeakRSS }),
		AgentPeakOwn: count(func(r Trial) int64 { return r.AgentPeakOwn }),
		ForecastMS:   number(func(r Trial) float64 { return r.ForecastMS }),
		Steps:        []api.Step{}, Against: []Rival{},
	}
	if !slices.ContainsFunc(runs, func(r Trial) bool { return r.Handover != runs[0].Handover }) {
		m.Handover = runs[0].Handover
	}
	for i, s := range runs[0].Steps {
		m.Steps = append(m.Steps, api.Step{Name: s.Name, MS: number(func(r Trial) float64 { return at(r.Steps, i).MS })})
	}
	for i, a := range runs[0].Against {
		m.Against = append(m.Against, Rival{
			Name:        a.Name,
			ClientGapMS: number(func(r Trial) float64 { return at(r.Against, i).ClientGapMS }),
			TotalMS:     number(func(r Trial) float64 { return at(r.Against, i).TotalMS }),
			BytesSent:   count(func(r Trial) int64 { return at(r.Against, i).BytesSent }),
		})
	}
	if runs[0].Throughput != nil {
		m.Throughput = new(number(func(r Trial) float64 { return deref(r.Throughput) }))
	}
	return m
}

// middle is the median, of an even number of runs the lower one: a run that there was.
func middle[T any](runs []T, of func(T) float64) float64 { return percentile(runs, 50, of) }

func clientGapP95(runs []Trial) float64 {
	return percentile(runs, 95, func(r Trial) float64 { return r.ClientGapMS })
}

// percentile uses the nearest rank. It is 0 without a run.
func percentile[T any](runs []T, percent int, of func(T) float64) float64 {
	all := make([]float64, len(runs))
	for i, r := range runs {
		all[i] = of(r)
	}
	slices.Sort(all)
	return at(all, (len(all)*percent-1)/100)
}

func at[T any](all []T, i int) (none T) {
	if i < len(all) {
		return all[i]
	}
	return none
}

func deref(f *float64) float64 {
	if f == nil {
		return 0
	}
	return *f
}
