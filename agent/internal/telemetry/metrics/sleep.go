package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Sleep counts how this node's pods fall asleep and wake.
type Sleep struct {
	sleeps, wakes *prometheus.CounterVec
	wakeTime      prometheus.Histogram
}

func newSleep() *Sleep {
	s := &Sleep{
		sleeps: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "drover_sleeps_total", Help: "Attempts to put a pod to sleep, by outcome. One that a packet interrupts is not counted.",
		}, []string{"outcome"}),
		wakes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "drover_wakes_total", Help: "Attempts to wake a pod, by outcome."}, []string{"outcome"}),
		wakeTime: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "drover_wake_duration_seconds", Help: "Time from the start of a wake until the pod runs.", Buckets: prometheus.ExponentialBuckets(0.025, 2, 10),
		}),
	}
	for _, failed := range []bool{false, true} {
		s.sleeps.WithLabelValues(outcomeOf(failed))
		s.wakes.WithLabelValues(outcomeOf(failed))
	}
	return s
}

func outcomeOf(failed bool) string {
	if failed {
		return "failed"
	}
	return "succeeded"
}

// Slept counts an attempt to put a pod to sleep.
func (s *Sleep) Slept(failed bool) { s.sleeps.WithLabelValues(outcomeOf(failed)).Inc() }

// Woke counts an attempt to wake a pod. took is 0 if it is not known.
func (s *Sleep) Woke(took time.Duration, failed bool) {
	if s.wakes.WithLabelValues(outcomeOf(failed)).Inc(); took > 0 {
		s.wakeTime.Observe(took.Seconds())
	}
}
