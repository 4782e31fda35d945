package metrics

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/telemetry/observe"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/agent/migrate/decide"
	"github.com/drover-mesh/drover/agent/pager"
)

var (
	running   = gauge("drover_migration_running_seconds", "Age of a running move that leaves this node.", "pod", "target")
	frozen    = gauge("drover_migration_frozen_seconds", "How long a running move has kept its pod frozen; 0 while the pod runs.", "pod", "target")
	remaining = gauge("drover_migration_remaining_bytes", "Memory that a running move has yet to send, before compression.", "pod", "target")
	dirtyRate = gauge("drover_migration_dirty_rate_bytes_per_second", "How fast a moving pod writes its memory, after compression.", "pod", "target")
	linkRate  = gauge("drover_migration_link_rate_bytes_per_second", "How fast the link carries a moving pod's memory.", "pod", "target")
)

// pipelineSteps are the steps that a move's source reports.
var pipelineSteps = []decide.Step{
	decide.Preflight, decide.Reserve, decide.Presync, decide.Precopy, decide.Freeze, decide.Final,
	decide.Restore, decide.Activate, decide.Release, decide.Paging, decide.Retire,
}

// Moves measures the moves that leave this node. It is an [observe.Observer].
type Moves struct {
	total                     *prometheus.CounterVec
	sent                      prometheus.Counter
	downtime, duration, steps *prometheus.HistogramVec

	// mu guards running and its moves' progress. A frozen pod may wait for it, so it is only held to copy values.
	mu      sync.Mutex
	running map[string]*move // by pod name
}

func newMoves() *Moves {
	histogram := func(name, help, label string, buckets ...float64) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, []string{label})
	}
	m := &Moves{
		total: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "drover_migrations_total", Help: "Moves from this node that have ended. Each retry counts.",
		}, []string{"result", "mode"}),
		sent: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "drover_migration_sent_bytes_total", Help: "Bytes that moves from this node have sent, including running and failed moves.",
		}),
		downtime: histogram("drover_migration_downtime_seconds", "How long successful moves from this node paused their pods.", "mode",
			.025, .05, .075, .1, .15, .2, .3, .5, .75, 1, 2.5, 5, 10, 30),
		duration: histogram("drover_migration_duration_seconds", "Total duration of successful moves from this node.", "mode",
			.5, 1, 2.5, 5, 10, 20, 30, 60, 120, 300, 600, 1800, 3600),
		steps: histogram("drover_migration_step_duration_seconds", "Duration of the completed steps of moves from this node.", "step",
			.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10, 30, 120, 600),
		running: map[string]*move{},
	}
	// Prometheus misses the first increase of a series that did not start at 0.
	for _, mode := range migrate.Modes() {
		for _, result := range []observe.Outcome{observe.Succeeded, observe.Failed, observe.Refused, observe.Cancelled} {
			m.total.WithLabelValues(string(result), string(mode))
		}
		m.downtime.WithLabelValues(string(mode))
		m.duration.WithLabelValues(string(mode))
	}
	for _, step := range pipelineSteps {
		m.steps.WithLabelValues(string(step))
	}
	return m
}

// move records one running move.
type move struct {
	all      *Moves
	stepSent int64 // bytes of the current step that are already counted
	progress
}

// progress is what a scrape shows of a running move.
type progress struct {
	observe.Move
	frozenAt            time.Time // zero while the pod runs
	tracksMemory        bool      // false before pre-copy and in stop-copy mode, where the values below are unknown
	remaining           int64
	dirtyRate, linkRate float64
}

// ObserveMove implements [observe.Observer].
func (m *Moves) ObserveMove(started observe.Move) observe.Recorder {
	mv := &move{all: m, progress: progress{Move: started}}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running[started.Pod] = mv // a retry starts before the failed attempt ends, and replaces it
	return mv
}

// Event implements [observe.Recorder].
func (mv *move) Event(e api.Event) {
	m, step := mv.all, decide.Step(e.Step)
	if e.State == api.StepStarted {
		mv.stepSent = 0
	}
	if e.BytesDone > mv.stepSent {
		m.sent.Add(float64(e.BytesDone - mv.stepSent))
		mv.stepSent = e.BytesDone
	}
	if e.State == api.StepDone && slices.Contains(pipelineSteps, step) {
		m.steps.WithLabelValues(e.Step).Observe(e.MS / 1000)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case step == decide.Freeze && e.State == api.StepDone: // most of that step prepares the freeze
		mv.frozenAt = time.Now()
	case step == decide.Release && e.State == api.StepDone, e.State == api.StepUndone:
		mv.frozenAt = time.Time{}
	case step == decide.Paging:
		mv.remaining = e.Remaining * pager.PageSize
	case e.Round != nil:
		mv.dirtyRate = e.Round.DirtyRate
	}
}

// Memory implements [observe.MemoryRecorder].
func (mv *move) Memory(p observe.Memory) {
	mv.all.mu.Lock()
	defer mv.all.mu.Unlock()
	mv.tracksMemory, mv.remaining, mv.linkRate = true, p.Unsent, cmp.Or(p.LinkRate, mv.linkRate)
}

// End implements [observe.Recorder].
func (mv *move) End(r observe.Result) {
	m, mode := mv.all, mv.Mode
	if r.Report != nil {
		mode = r.Report.Mode // the move may have fallen back to stop-copy
		m.downtime.WithLabelValues(mode).Observe(r.Report.DowntimeMS / 1000)
		m.duration.WithLabelValues(mode).Observe(r.Report.TotalMS / 1000)
	}
	if r.Outcome != observe.Interrupted { // the next agent counts those
		m.total.WithLabelValues(string(r.Outcome), mode).Inc()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running[mv.Pod] == mv {
		delete(m.running, mv.Pod)
	}
}

func (m *Moves) collectRunning(s scrape) {
	m.mu.Lock()
	all := make([]progress, 0, len(m.running))
	for _, mv := range m.running {
		all = append(all, mv.progress)
	}
	m.mu.Unlock()

	slices.SortFunc(all, func(a, b progress) int { return a.Started.Compare(b.Started) })
	for _, p := range all[:min(len(all), maxRunningMoves)] {
		s.add(running, time.Since(p.Started).Seconds(), p.Pod, p.To)
		var frozenFor time.Duration
		if !p.frozenAt.IsZero() {
			frozenFor = time.Since(p.frozenAt)
		}
		if !p.Recovered { // otherwise only the previous agent knew
			s.add(frozen, frozenFor.Seconds(), p.Pod, p.To)
		}
		if p.tracksMemory {
			s.add(remaining, float64(p.remaining), p.Pod, p.To)
			s.add(dirtyRate, p.dirtyRate, p.Pod, p.To)
			s.add(linkRate, p.linkRate, p.Pod, p.To)
		}
	}
}
