package converge

import (
	"math"
	"math/rand/v2"
	"time"
)

// writer writes its own set of pages uniformly at random.
type writer struct {
	pages, rate float64       // pages per second when not throttled
	every, busy time.Duration // it writes during the first part of each period; 0: always
}

// active returns how long the writer is active between two times.
func (w writer) active(from, to time.Duration) time.Duration {
	if w.every == 0 {
		return to - from
	}
	until := func(t time.Duration) time.Duration { return t/w.every*w.busy + min(t%w.every, w.busy) }
	return until(to) - until(from)
}

// pod is a simulated pod on a simulated link.
type pod struct {
	present int
	writers []writer
	cores   float64
	link    float64 // bytes a second
	images  int64
	noise   *rand.Rand // varies the write rate and the link rate; nil means no noise

	now   time.Duration
	share float64
}

// written returns the distinct pages written between two times.
func (p *pod) written(from, to time.Duration, share float64) float64 {
	sum := 0.0
	for _, w := range p.writers {
		sum += w.pages * (1 - math.Exp(-w.rate*share*w.active(from, to).Seconds()/w.pages))
	}
	return min(sum, float64(p.present))
}

func (p *pod) jitter() float64 {
	if p.noise == nil {
		return 1
	}
	return 1 + 0.05*(2*p.noise.Float64()-1)
}

func (p *pod) transfer(bytes float64) time.Duration {
	return time.Duration(bytes / p.link * float64(time.Second))
}

// moved is the result of a simulated move.
type moved struct {
	rounds    int
	steps     []float64     // shares that it was throttled to
	throttled time.Duration // for how long
	final     time.Duration // the transfer under the freeze
	last      Decision
}

// move runs at most limit rounds and reports each to tell.
func (p *pod) move(l Limits, limit int, tell func(int, Round, Decision)) (m moved) {
	policy := New(l)
	p.share = 1
	sent, since := float64(p.present), time.Duration(0)
	for m.rounds < limit {
		m.rounds++
		scanned := p.now
		bytes := math.Round(sent) * pageSize
		took := time.Duration(float64(p.transfer(bytes)) * p.jitter())
		p.now += took
		r := Round{
			Sent: int(math.Round(sent)), Bytes: int64(bytes), Since: since, Took: took, Present: p.present, Images: p.images, Cores: p.cores * p.share,
		}
		if r.Rate = p.link * p.jitter(); p.noise == nil {
			r.Rate = p.link
		}
		d := policy.Next(r)
		if tell != nil {
			tell(m.rounds, r, d)
		}
		sent, since = min(p.written(scanned, p.now, p.share)*p.jitter(), float64(p.present)), took
		if p.share < 1 {
			m.throttled += took
		}
		m.last, m.final = d, p.transfer(sent*pageSize+float64(p.images))
		switch d.Do {
		case Again:
		case Throttle:
			p.share = d.Cores / p.cores
			m.steps = append(m.steps, p.share)
		default:
			return m
		}
	}
	return m
}

// converges reports whether each round is much shorter than the last, until half of the budget is left. It is independent of
// the policy: it compares a round's duration with the time to send what is written during it.
func (p *pod) converges(budget time.Duration, share float64) bool {
	fixed := p.transfer(float64(p.images))
	if fixed > budget/4 || budget < p.transfer(20*pageSize) { // pages are indivisible
		return false
	}
	for took := 2 * p.transfer(float64(p.present)*pageSize); took > budget/4; took = took * 9 / 10 {
		if p.transfer(p.written(0, took, share)*pageSize) > took*7/10 && p.transfer(p.written(0, took, share)*pageSize) > budget/2 {
			return false
		}
	}
	return true
}
