package converge

import (
	"math"
	"time"
)

// Look holds the results of briefly sampling a pod.
type Look struct {
	Present int           // the pod's pages, not counting zero pages
	Written int           // pages written during Over
	Over    time.Duration // the sampling interval
	Hot     int           // pages already written during Within
	Within  time.Duration // a shorter interval; 0 if it was not sampled
	Shared  int           // present pages that are in shared memory
	Behind  time.Duration // age of the target's copy of the pages; 0 if it has none
	Rate    float64       // link rate in bytes per second
	Images  int64         // bytes sent during the freeze regardless of what the pod writes
	Cores   float64       // the pod's CPU usage; 0 if unknown
	Scan    time.Duration // duration of a scan
}

// Takes returns the time to send the given bytes.
func (l Look) Takes(bytes int64) time.Duration {
	return time.Duration(float64(bytes) / max(l.Rate, 1) * float64(time.Second))
}

// Outlook is the predicted result of the pre-copy rounds.
type Outlook struct {
	Rounds    int
	Bytes     int64         // sent in all rounds and the final transfer
	Took      time.Duration // duration of the rounds
	Left      time.Duration // duration of the final transfer
	Converges bool          // the rounds end without throttling or diverging
	Then      Decision      // the decision that ended the rounds
	DirtyRate float64       // bytes a second
}

// Forecast simulates a [Policy] for a pod that keeps writing as it was sampled. It assumes that the writes eventually spread
// over all memory, so it is pessimistic for a pod that rewrites the same pages.
func Forecast(l Limits, look Look) Outlook {
	rate := func(pages int, in time.Duration) float64 { return float64(pages) * pageSize / max(in.Seconds(), 1e-3) }
	out := Outlook{DirtyRate: max(rate(look.Written, look.Over), rate(look.Hot, look.Within))}
	p, share, throttled := New(l), 1.0, false
	sent, since := look.Present, time.Duration(0)
	if look.Behind > 0 {
		sent = look.writtenIn(look.Behind, 1)
	}
	for {
		bytes := int64(sent) * pageSize
		took := look.Scan + look.Takes(bytes)
		out.Rounds, out.Bytes, out.Took = out.Rounds+1, out.Bytes+bytes, out.Took+took
		out.Then = p.Next(Round{
			Sent: sent, Bytes: bytes, Since: since, Took: took, Rate: look.Rate,
			Present: look.Present, Images: look.Images, Scan: look.Scan, Cores: look.Cores * share,
		})
		switch out.Then.Do {
		case Again:
		case Throttle:
			throttled = true
		default:
			out.Left = out.Then.Estimate
			out.Bytes += int64(out.Then.Dirty)*pageSize + look.Images
			out.Converges = !throttled && !out.Then.Diverges
			return out
		}
		// The next round's pages were written before any throttle that is decided now.
		sent, since = look.writtenIn(took, share), took
		share = out.Then.Share
	}
}

// writtenIn estimates the distinct pages that the pod writes in d with the given share of its CPU time.
func (l Look) writtenIn(d time.Duration, share float64) int {
	d = time.Duration(share * float64(d))
	return int(math.Round(max(l.evenly(d), l.atLeast(d))))
}

// evenly estimates the pages written in d if writes are uniformly random.
func (l Look) evenly(d time.Duration) float64 {
	all := float64(l.Present)
	if all == 0 || l.Over <= 0 {
		return 0
	}
	idle := max(1-float64(l.Written)/all, 1e-6) // fraction of the pages that weren't written
	return all * (1 - math.Pow(idle, d.Seconds()/l.Over.Seconds()))
}

// atLeast interpolates between the two samples. The dirty set grows ever more slowly, so this is a lower bound. It matters for
// pages that are written constantly, which no round reduces.
func (l Look) atLeast(d time.Duration) float64 {
	switch {
	case l.Within <= 0 || d >= l.Over:
		return 0
	case d <= l.Within:
		return float64(l.Hot) * d.Seconds() / l.Within.Seconds()
	}
	return float64(l.Hot) + float64(l.Written-l.Hot)*(d-l.Within).Seconds()/(l.Over-l.Within).Seconds()
}
