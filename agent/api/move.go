package api

import (
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// ModeRestart is the mode of a move that stops the pod, and starts it at the target with its files.
const ModeRestart = "restart"

// MoveOptions are what a caller asks for of a move. What is zero is as the pod's annotations say, or else the default.
type MoveOptions struct {
	Mode         string        // stop-copy, pre-copy, post-copy, hybrid or ModeRestart
	OnDivergence string        // what to do about a pod that writes faster than the link carries: throttle, freeze, hybrid or fail
	Budget       time.Duration // that the transfer under the freeze may take
	Bandwidth    int64         // bytes a second that are sent at most
	Timeout      time.Duration // after which the move is undone, unless it is past its point of no return
	Stall        time.Duration // the same, without a byte of memory more at the target
	Outlast      bool          // the move goes on if the caller goes away: only CancelMigration ends it
	FilesLast    bool          // the pod's own files are sent once it is frozen, and not before: to measure what that costs
	Group        string        // the ID of the committed group that the move joins
	Handover     string        // whether the pod may resume before the mesh has committed the move: auto, early or committed
	Accept       string        // the names of the refusals that the caller accepts, separated by commas
}

// Round is a round of memory, and what was decided after it.
type Round struct {
	Number     int     `json:"number"` // from 1 on
	Pages      int64   `json:"pages"`
	Bytes      int64   `json:"bytes"`
	MS         float64 `json:"ms"`
	DirtyRate  float64 `json:"dirty_rate"`  // bytes a second that the pod writes, as they cross the wire
	LinkRate   float64 `json:"link_rate"`   // bytes a second
	EstimateMS float64 `json:"estimate_ms"` // that what is left would take
	Next       string  `json:"next"`        // again, throttle, freeze, hybrid or fail
	Why        string  `json:"why"`
}

// Forecast is what a move would take, as far as a short look at the pod tells.
type Forecast struct {
	Mode       string  `json:"mode"`
	TotalMS    float64 `json:"total_ms"`
	DowntimeMS float64 `json:"downtime_ms"`
	Bytes      int64   `json:"bytes"`
	Rounds     int     `json:"rounds"`
	Converges  bool    `json:"converges"` // what is left after the rounds fits the budget, without anything done to the pod
	DirtyRate  float64 `json:"dirty_rate"`
	LinkRate   float64 `json:"link_rate"`
	Answer     string  `json:"answer"`  // what will be done if it does not converge
	CPUPct     float64 `json:"cpu_pct"` // that a throttled pod is left with; 100 if it isn't
	Why        string  `json:"why"`
	Handover   string  `json:"handover,omitempty"` // early or committed
}

func (o MoveOptions) request(pod, to string) *droverv1.MigrateRequest {
	return &droverv1.MigrateRequest{
		Pod: pod, To: to, Mode: o.Mode, OnDivergence: o.OnDivergence, DowntimeBudgetMs: Milliseconds(o.Budget),
		Bandwidth: o.Bandwidth, TimeoutMs: Milliseconds(o.Timeout), StallTimeoutMs: Milliseconds(o.Stall), FilesLast: o.FilesLast, Outlast: o.Outlast,
		Group: o.Group, Accept: o.Accept, Handover: o.Handover,
	}
}

func moveOptions(r *droverv1.MigrateRequest) MoveOptions {
	return MoveOptions{
		Mode: r.GetMode(), OnDivergence: r.GetOnDivergence(), Budget: milliseconds(r.GetDowntimeBudgetMs()),
		Bandwidth: r.GetBandwidth(), Timeout: milliseconds(r.GetTimeoutMs()), Stall: milliseconds(r.GetStallTimeoutMs()), FilesLast: r.GetFilesLast(), Outlast: r.GetOutlast(),
		Group: r.GetGroup(), Accept: r.GetAccept(), Handover: r.GetHandover(),
	}
}

// milliseconds is the other way of [Milliseconds].
func milliseconds(ms float64) time.Duration { return time.Duration(ms * float64(time.Millisecond)) }

func roundToProto(r *Round) *droverv1.MigrationRound {
	if r == nil {
		return nil
	}
	return &droverv1.MigrationRound{
		Number: int32(r.Number), Pages: r.Pages, Bytes: r.Bytes, Ms: r.MS, DirtyRate: r.DirtyRate, LinkRate: r.LinkRate,
		EstimateMs: r.EstimateMS, Next: r.Next, Why: r.Why,
	}
}

func roundFromProto(r *droverv1.MigrationRound) *Round {
	if r == nil {
		return nil
	}
	return &Round{
		Number: int(r.GetNumber()), Pages: r.GetPages(), Bytes: r.GetBytes(), MS: r.GetMs(), DirtyRate: r.GetDirtyRate(), LinkRate: r.GetLinkRate(),
		EstimateMS: r.GetEstimateMs(), Next: r.GetNext(), Why: r.GetWhy(),
	}
}

func forecastToProto(f *Forecast) *droverv1.Forecast {
	if f == nil {
		return nil
	}
	return &droverv1.Forecast{
		Mode: f.Mode, TotalMs: f.TotalMS, DowntimeMs: f.DowntimeMS, Bytes: f.Bytes, Rounds: int32(f.Rounds), Converges: f.Converges,
		DirtyRate: f.DirtyRate, LinkRate: f.LinkRate, Answer: f.Answer, CpuPct: f.CPUPct, Why: f.Why, Handover: f.Handover,
	}
}

func forecastFromProto(f *droverv1.Forecast) *Forecast {
	if f == nil {
		return nil
	}
	return &Forecast{
		Mode: f.GetMode(), TotalMS: f.GetTotalMs(), DowntimeMS: f.GetDowntimeMs(), Bytes: f.GetBytes(), Rounds: int(f.GetRounds()), Converges: f.GetConverges(),
		DirtyRate: f.GetDirtyRate(), LinkRate: f.GetLinkRate(), Answer: f.GetAnswer(), CPUPct: f.GetCpuPct(), Why: f.GetWhy(), Handover: f.GetHandover(),
	}
}
