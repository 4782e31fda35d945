package send

import (
	"math"
	"sync/atomic"
	"time"
)

const (
	// A measurement takes rateWindow, and rateBytes at least: four times as many as a receiver may be late with telling of.
	rateWindow = 250 * time.Millisecond
	rateBytes  = 1 << 20
	// A write has waited for a link that was down if it took standstill, and sudden times as long as it should.
	standstill = time.Second
	sudden     = 10
)

// meter tells what a link carries by how much of what is written to it has arrived: its buffers take megabytes at once, however slow it
// is. All but rate is for one goroutine at a time.
type meter struct {
	measured atomic.Uint64 // float64

	stood   bool // the last write seemed to wait for a link that was down: if the next does too, that has become slow
	untaken int  // bytes that were on their way after it

	since time.Time     // of the present window; zero: none has begun
	bytes int           // that have arrived in it
	busy  time.Duration // that writes took
}

// rate is in bytes a second; 0 if it isn't known.
func (m *meter) rate() float64 { return math.Float64frombits(m.measured.Load()) }

// forget is called when there is another connection.
func (m *meter) forget() {
	m.set(0)
	m.begin(time.Time{})
}

// wrote takes in a write of n bytes, after which so many were still on their way.
func (m *meter) wrote(n, untaken int, begun, ended time.Time) {
	took, rate, before := ended.Sub(begun), m.rate(), m.stood
	m.bytes, m.busy, m.untaken = m.bytes+m.untaken+n-untaken, m.busy+took, untaken
	m.stood = took >= standstill && (rate == 0 || took.Seconds() > sudden*float64(n)/rate)
	if m.stood && !before || m.since.IsZero() {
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
	// While the link has mostly nothing to do, all that shows is that it carries this much at least.
	if got := float64(m.bytes) / window.Seconds(); enough && (limits || got > rate) {
		m.set(smoothed(rate, got))
	}
	m.begin(ended)
}

// smoothed is what is believed after a measurement. One lost packet holds up a third of a window, so it takes several, unless all has changed.
func smoothed(rate, got float64) float64 {
	if got < rate/2 || got > 2*rate {
		return got
	}
	return rate + (got-rate)/4
}

func (m *meter) set(rate float64) { m.measured.Store(math.Float64bits(rate)) }

func (m *meter) begin(now time.Time) { m.since, m.bytes, m.busy = now, 0, 0 }
