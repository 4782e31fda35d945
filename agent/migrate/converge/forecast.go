package converge

import (
	"math"
	"time"
)

// Look is what a short look at a pod has found.
type Look struct {
	Present int           // pages that it has, those of zeros left out
	Written int           // of which so many were written
	Over    time.Duration // in this time
	Hot     int           // of those, so many were written
	Within  time.Duration // already in this shorter one; 0: nobody has looked
	Shared  int           // of those that it has, so many are in memory that processes can share
	Behind  time.Duration // the target has them as they were so long ago; 0: it has none
	Rate    float64       // of the link, bytes a second
	Images  int64         // bytes that cross under the freeze whatever it writes
	Cores   float64       // that it used; 0 if nobody knows
	Scan    time.Duration // that a scan takes
}

// Takes is for how long so many bytes cross.
func (l Look) Takes(bytes int64) time.Duration {
	return time.Duration(float64(bytes) / max(l.Rate, 1) * float64(time.Second))
}

// Outlook is what rounds would come to.
type Outlook struct {
	Rounds    int
	Bytes     int64         // all of them, and what is left
	Took      time.Duration // the rounds
	Left      time.Duration // of the transfer under the freeze
	Converges bool          // it fits the budget, and nothing had to be done about the pod
	Then      Decision      // that ended the rounds
	DirtyRate float64       // bytes a second
}

// Forecast lets a [Policy] decide about a pod that goes on writing as it was seen to, and in longer times all over its memory: of one that
// writes the same pages over and over it expects the worse.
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
		// What has been written since the round's scan was written before a throttle that is decided now.
		sent, since = look.writtenIn(took, share), took
		share = out.Then.Share
	}
}

// writtenIn is how many different pages are written in some time by a pod with a share of its processor time.
func (l Look) writtenIn(d time.Duration, share float64) int {
	d = time.Duration(share * float64(d))
	return int(math.Round(max(l.evenly(d), l.atLeast(d))))
}

// evenly is how many are written in some time if each is as likely as any other.
func (l Look) evenly(d time.Duration) float64 {
	all := float64(l.Present)
	if all == 0 || l.Over <= 0 {
		return 0
	}
	idle := max(1-float64(l.Written)/all, 1e-6) // part of the pages that weren't written
	return all * (1 - math.Pow(idle, d.Seconds()/l.Over.Seconds()))
}

// atLeast is the line through both looks. The number grows slower and slower, so it is never below that: by far not for pages that
// are written all the time, which no round makes fewer.
func (l Look) atLeast(d time.Duration) float64 {
	switch {
	case l.Within <= 0 || d >= l.Over:
		return 0
	case d <= l.Within:
		return float64(l.Hot) * d.Seconds() / l.Within.Seconds()
	}
	return float64(l.Hot) + float64(l.Written-l.Hot)*(d-l.Within).Seconds()/(l.Over-l.Within).Seconds()
}
