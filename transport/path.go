package transport

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

const (
	// shortPath is the round-trip time below which QUIC recovers from a loss too fast for it to matter.
	shortPath = 2 * time.Millisecond
	// lossyWithin is the distance in packets below which two losses make a path lossy: a loss rate of 0.01 %.
	lossyWithin = 10_000
	// lossyWithinQueued replaces it while there is a long queue, which the flows of a wide stream overflow every few thousand packets.
	lossyWithinQueued = 1000
	// lossyFor is how long a path counts as lossy after the last sign of it.
	lossyFor = 10 * time.Minute
)

// path is what a transport knows of the way to one peer, across its connections.
type path struct {
	lossy   period
	copying period       // this node asks for redundancy, see redundancy.go
	urgent  atomic.Int64 // bytes of wide streams that may still take the urgent lane
	rate    rateMeter
	tcp     tcpPool
	// The traffic that QUIC doesn't count: TCP, and copies of datagrams.
	wireSent, wireReceived atomic.Int64
}

func (t *Transport) path(node string) *path {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pathLocked(node)
}

func (t *Transport) pathLocked(node string) *path {
	if t.paths[node] == nil {
		t.paths[node] = new(path)
	}
	return t.paths[node]
}

// Lossy reports whether the path to a node has recently lost so many packets that QUIC can't fill it.
func (t *Transport) Lossy(node string) bool { return t.path(node).lossy.active() }

// period is a condition that ends by itself. The zero value has ended.
type period struct{ until atomic.Pointer[time.Time] }

func (p *period) set(d time.Duration) { p.until.Store(new(time.Now().Add(d))) }

func (p *period) active() bool { return p.left() > 0 }

func (p *period) left() time.Duration {
	if until := p.until.Load(); until != nil {
		return time.Until(*until)
	}
	return 0
}

// lossDetector tells a lossy path from one whose queue this connection has filled.
type lossDetector struct {
	mu     sync.Mutex
	lost   uint64    // packets so far
	at     time.Time // of the last loss event
	atSent uint64    // packets sent by then
}

// observe reports whether the statistics show a new sign of a lossy path: a loss without a queue, or two in short succession.
// An overflowing queue drops many packets over a round trip or two, which is one event.
func (d *lossDetector) observe(s quic.ConnectionStats, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	fresh := s.PacketsLost > d.lost
	if d.lost = s.PacketsLost; !fresh || s.MinRTT < shortPath || now.Sub(d.at) < 3*s.SmoothedRTT {
		return false
	}
	within := uint64(lossyWithin)
	if s.SmoothedRTT > s.MinRTT+s.MinRTT/2 {
		within = lossyWithinQueued
	}
	repeated := !d.at.IsZero() && s.PacketsSent-d.atSent < within
	d.at, d.atSent = now, s.PacketsSent
	return repeated || s.SmoothedRTT < s.MinRTT+s.MinRTT/4
}

// checkLoss updates the path from the connection's statistics, and returns them.
func (s *session) checkLoss() quic.ConnectionStats {
	stats := s.conn.ConnectionStats()
	if s.losses.observe(stats, time.Now()) {
		s.path.lossy.set(lossyFor)
	}
	return stats
}

const (
	// A sample of the rate covers sampleRTTs round trips, and at least minSample.
	sampleRTTs = 3
	minSample  = 300 * time.Millisecond
	// rateSamples is how many samples make up the rate, and rateFor how long it is believed.
	rateSamples = 3
	rateFor     = 2 * time.Minute
)

// rateMeter measures what wide streams deliver while they have more to send, on whichever connections.
type rateMeter struct {
	mu          sync.Mutex
	start, last time.Time // of the sample in progress
	bytes, idle int64     // delivered in it; of those, while nothing was waiting
	samples     []float64 // bytes per second, oldest first
	sampled     time.Time
}

// add counts delivered bytes. backlog says that more data is waiting.
func (m *rateMeter) add(bytes int64, backlog bool, rtt time.Duration, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	length := max(minSample, sampleRTTs*rtt)
	paused := now.Sub(m.last) > length
	if m.last, m.bytes = now, m.bytes+bytes; !backlog {
		m.idle += bytes
	}
	took := now.Sub(m.start)
	if !paused && took < length {
		return
	}
	if !paused && m.idle < m.bytes/10 {
		if now.Sub(m.sampled) > rateFor {
			m.samples = nil
		}
		m.samples = append(m.samples[max(0, len(m.samples)+1-rateSamples):], float64(m.bytes)/took.Seconds())
		m.sampled = now
	}
	m.start, m.bytes, m.idle = now, 0, 0
}

// get returns the rate in bytes per second, or 0. It is steady once it has stopped rising. Until then the best sample stands for
// it, and afterwards the median.
func (m *rateMeter) get(now time.Time) (rate float64, steady bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := len(m.samples)
	if n == 0 || now.Sub(m.sampled) > rateFor {
		return 0, false
	}
	if n < rateSamples || m.samples[n-1] > 1.25*slices.Max(m.samples[:n-1]) {
		return slices.Max(m.samples), false
	}
	return slices.Sorted(slices.Values(m.samples))[n/2], true
}
