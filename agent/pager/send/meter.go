package send

import (
	"math"
	"sync/atomic"
	"time"
)

const (
	// A measurement covers at least rateWindow and rateBytes. rateBytes is four times what a receiver may leave unacknowledged.
	rateWindow = 250 * time.Millisecond
	rateBytes  = 1 << 20
	// A lost packet holds back the acknowledgements of everything behind it, which then come at once. The bytes in flight swing
	// by as much, so a measurement covers rateSwings times their swing, unless that takes longer than maxRateWindow.
	rateSwings    = 4
	maxRateWindow = 8 * time.Second
	// A write is treated as a link outage if it took at least standstill, and sudden times longer than expected.
	outageAfter = time.Second
	sudden      = 10
)

// meter measures a link's throughput from the bytes that have arrived. Written bytes would mislead, because even a slow link
// buffers megabytes at once. Only rate is safe for concurrent use.
type meter struct {
	measured atomic.Uint64 // float64

	stalled bool // the last write looked like an outage; if the next does too, the link has become slow
	untaken int  // bytes in flight after the last write

	since time.Time     // start of the current window; zero if there is none
	bytes int           // bytes that arrived in the window
	busy  time.Duration // time spent in writes

	first, least, most int // bytes in flight at the start of the window, and their extremes in it
}

// rate returns bytes per second, or 0 if it is unknown.
func (m *meter) rate() float64 { return math.Float64frombits(m.measured.Load()) }

// forget resets the meter for a new connection.
func (m *meter) forget() {
	m.set(0)
	m.begin(time.Time{})
}

// wrote records a write of n bytes, after which untaken bytes were still in flight.
func (m *meter) wrote(n, untaken int, begun, ended time.Time) {
	took, rate, before := ended.Sub(begun), m.rate(), m.stalled
	m.bytes, m.busy, m.untaken = m.bytes+m.untaken+n-untaken, m.busy+took, untaken
	m.least, m.most = min(m.least, untaken), max(m.most, untaken)
	m.stalled = took >= outageAfter && (rate == 0 || took.Seconds() > sudden*float64(n)/rate)
	if m.stalled && !before || m.since.IsZero() {
		m.begin(ended)
		return
	}
	window := ended.Sub(m.since)
	if window < rateWindow {
		return
	}
	limits, enough := m.busy > window/2, m.bytes >= rateBytes
	if limits && !enough { // a slow link takes longer to measure
		return
	}
	// A burst of acknowledgements inflates what has arrived, and a filling buffer what was written, so the smaller one is safe.
	atLeast := float64(min(m.bytes, m.bytes+untaken-m.first)) / window.Seconds()
	switch {
	case limits && m.bytes < rateSwings*(m.most-m.least) && window < maxRateWindow:
		m.set(max(rate, atLeast))
		return
	case limits:
		m.set(smoothed(rate, float64(m.bytes)/window.Seconds()))
	case enough && atLeast > rate: // the link was mostly idle
		m.set(smoothed(rate, atLeast))
	}
	m.begin(ended)
}

// smoothed returns the estimate after a new measurement. Measurements are noisy, so they are
// averaged unless the rate has changed by more than a factor of two.
func smoothed(rate, got float64) float64 {
	if got < rate/2 || got > 2*rate {
		return got
	}
	return rate + (got-rate)/4
}

func (m *meter) set(rate float64) { m.measured.Store(math.Float64bits(rate)) }

func (m *meter) begin(now time.Time) {
	m.since, m.bytes, m.busy = now, 0, 0
	m.first, m.least, m.most = m.untaken, m.untaken, m.untaken
}
