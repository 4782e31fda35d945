package send

import (
	"math"
	"sync/atomic"
	"time"
)

const (
	// rateWindow is how long a measurement takes.
	rateWindow = 250 * time.Millisecond
	// buffered is how many bytes a connection that was idle takes at once, however slow its link is.
	buffered = 512 << 10
	// A write has waited for a link that was down if it took standstill, and sudden times as long as it should.
	standstill = time.Second
	sudden     = 10
)

// meter tells by the writes to a connection what its link carries. All but rate is for one goroutine at a time.
type meter struct {
	measured atomic.Uint64 // float64

	ahead int  // bytes that don't count, since they may just have filled buffers
	stood bool // the last write seemed to wait for a link that was down: if the next does too, that has become slow

	since time.Time     // of the present window
	bytes int           // written in it
	busy  time.Duration // what that took
}

// rate is in bytes a second; 0 if it isn't known.
func (m *meter) rate() float64 { return math.Float64frombits(m.measured.Load()) }

// forget is called when there is another connection.
func (m *meter) forget() { m.set(0) }

// resume is called when the connection has been idle.
func (m *meter) resume() { m.ahead = buffered }

// wrote takes in a write of n bytes.
func (m *meter) wrote(n int, begun, ended time.Time) {
	took, rate := ended.Sub(begun), m.rate()
	m.stood = !m.stood && took >= standstill && (rate == 0 || took.Seconds() > sudden*float64(n)/rate)
	if m.ahead > 0 || m.stood {
		m.ahead -= min(n, m.ahead)
		m.begin(ended)
		return
	}
	m.bytes, m.busy = m.bytes+n, m.busy+took
	window := ended.Sub(m.since)
	if window >= rateWindow && m.busy > window/2 {
		m.set(float64(m.bytes) / window.Seconds())
	} else if least := float64(m.bytes-buffered) / window.Seconds(); least > rate && window > 0 {
		m.set(least) // all that shows of a link that was not kept busy
	}
	if window >= rateWindow {
		m.begin(ended)
	}
}

func (m *meter) set(rate float64) { m.measured.Store(math.Float64bits(rate)) }

func (m *meter) begin(now time.Time) { m.since, m.bytes, m.busy = now, 0, 0 }
