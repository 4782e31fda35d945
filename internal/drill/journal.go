package drill

import (
	"fmt"
	"slices"
	"sync"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill/report"
)

// journal keeps what is known of a drill's faults, and reports progress. It is safe for concurrent use.
type journal struct {
	mu       sync.Mutex
	progress func(line string)
	planned  []Fault
	results  map[string]report.Fault // by the fault's id
}

func (j *journal) logf(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.progress(fmt.Sprintf(format, args...))
}

func (j *journal) add(faults []Fault) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.planned = append(j.planned, faults...)
	for _, f := range faults {
		j.results[f.wire.GetId()] = f.result()
	}
}

// update changes a fault's result, unless that is final. Answers may arrive out of order.
func (j *journal) update(id string, change func(*report.Fault)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	old, known := j.results[id]
	if !known || old.Healed && started(old) {
		return
	}
	f := old
	change(&f)
	j.results[id] = f
	if started(f) && !started(old) && !f.Healed {
		j.progress("  injected: " + f.String())
	} else if started(f) && f.Healed {
		j.progress(fmt.Sprintf("  over: %s (%s)", f, f.Detail))
	}
}

// explain records why those of the faults that have not started, and have no reason yet, did not.
func (j *journal) explain(faults []Fault, why string) {
	for _, f := range faults {
		j.update(f.wire.GetId(), func(f *report.Fault) {
			if !started(*f) && f.Detail == "" {
				f.Detail = why
			}
		})
	}
}

// observe takes over a node's statuses. ahead is how far the node's clock is ahead.
func (j *journal) observe(statuses []*droverv1.FaultStatus, ahead time.Duration) {
	for _, s := range statuses {
		j.update(s.GetFault().GetId(), func(f *report.Fault) {
			if s.GetStarted() == nil && started(*f) {
				return
			}
			f.Hit, f.Healed, f.Detail = s.GetHit(), s.GetHealed(), s.GetDetail()
			if s.GetStarted() != nil {
				f.Started = s.GetStarted().AsTime().Add(-ahead)
			}
			if started(*f) && s.GetEnded() != nil {
				f.Ended = s.GetEnded().AsTime().Add(-ahead)
			}
		})
	}
}

// rebooted ends the faults that a node's agent had injected.
func (j *journal) rebooted(node string) {
	for _, f := range j.faults() {
		if f.Node == node && !f.byLab && j.all([]Fault{f}, started) {
			j.update(f.wire.GetId(), func(f *report.Fault) { f.Healed, f.Ended, f.Detail = true, time.Now(), "the node rebooted" })
		}
	}
}

func (j *journal) faults() []Fault {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clip(j.planned)
}

func (j *journal) resultsOf(faults []Fault) (results []report.Fault) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, f := range faults {
		results = append(results, j.results[f.wire.GetId()])
	}
	return results
}

func (j *journal) all(faults []Fault, holds func(report.Fault) bool) bool {
	return len(slices.DeleteFunc(j.resultsOf(faults), holds)) == 0
}

func started(f report.Fault) bool { return !f.Started.IsZero() }

// attempted includes a fault that failed to start.
func attempted(f report.Fault) bool { return started(f) || f.Healed }
