package converge

import (
	"math"
	"time"
)

const (
	pageSize = 4096
	// enoughBytes and enoughPages are what a round must have sent for its rate, and its bytes a page, to mean anything: less
	// is headers and round trips. The values of the round before hold then.
	enoughBytes = 256 << 10
	enoughPages = 16
	// apart is how much longer one interval must be than another to tell how the number of written pages grows.
	apart = 1.25
)

// estimator foretells the transfer under the freeze.
type estimator struct {
	rate    float64 // bytes a second
	perPage float64 // bytes on the wire
	// How many pages were written in which time, in the round before. Zero: unknown.
	since   time.Duration
	written float64
}

// left is what is left to send if the pod is frozen now.
type left struct {
	pages float64
	dirty time.Duration // they take
	fixed time.Duration // everything else takes: no round makes it shorter
}

func (l left) total() time.Duration { return l.dirty + l.fixed }

// look takes a round into account.
func (e *estimator) look(r Round) left {
	rate := r.Rate
	if rate <= 0 && r.Took > 0 {
		rate = float64(r.Bytes) / r.Took.Seconds()
	}
	if rate > 0 && (r.Bytes >= enoughBytes || e.rate == 0) {
		e.rate = rate
	}
	if r.Sent >= enoughPages && r.Bytes > 0 || e.perPage == 0 {
		e.perPage = pageSize
		if r.Sent > 0 && r.Bytes > 0 {
			e.perPage = float64(r.Bytes) / float64(r.Sent)
		}
	}
	pages := min(e.dirty(r), float64(r.Present))
	if e.since, e.written = r.Since, float64(r.Sent); r.Since == 0 {
		e.written = 0
	}
	return left{pages: pages, dirty: e.transfer(pages * e.perPage), fixed: r.Scan + e.transfer(float64(r.Images))}
}

// forget drops what is known of how the pod writes: it does otherwise from now on.
func (e *estimator) forget() { e.since, e.written = 0, 0 }

// dirty foretells how many pages have been written since the round's scan. The number grows slower and slower the longer it is
// looked at, since pages are written again: so for a shorter time than was looked at the line through two observations is never
// below it, and for pages written evenly, or all of them all the time, exactly right. With one observation that is the bound.
func (e *estimator) dirty(r Round) float64 {
	if r.Since <= 0 {
		return float64(r.Present)
	}
	found, share := float64(r.Sent), r.Took.Seconds()/r.Since.Seconds()
	if share >= 1 {
		return found * share
	}
	slope := 0.0 // pages a second
	if e.since.Seconds() > apart*r.Since.Seconds() && e.written > found {
		slope = (e.written - found) / (e.since - r.Since).Seconds()
	}
	return max(found*share, found-slope*(r.Since-r.Took).Seconds())
}

// writes is how often pages were written to find so many of them, if each is as likely as any other: more than once each when it
// is nearly all of them.
func writes(r Round) float64 {
	found, all := float64(r.Sent), float64(r.Present)
	if found < 1 || all < 1 {
		return found
	}
	return max(found, -all*math.Log(max(1-found/all, 1/all)))
}

// transfer is how long so many bytes take.
func (e *estimator) transfer(bytes float64) time.Duration {
	switch {
	case bytes <= 0:
		return 0
	case e.rate <= 0:
		return math.MaxInt64 / 4 // nothing has been acknowledged
	}
	return time.Duration(min(bytes/e.rate*float64(time.Second), math.MaxInt64/4))
}
