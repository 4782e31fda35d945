package converge

import (
	"math"
	"time"
)

const (
	pageSize = 4096
	// enoughBytes and enoughPages are the least that a round must send for its rate and its bytes per page to be meaningful. A
	// smaller round is dominated by headers and round trips, so the previous values are kept.
	enoughBytes = 256 << 10
	enoughPages = 16
	// minRatio is the least ratio between two intervals from which the growth of the dirty set is estimated.
	minRatio = 1.25
)

// estimator predicts the duration of the final transfer.
type estimator struct {
	rate    float64 // bytes a second
	perPage float64 // bytes on the wire
	// The previous round's interval and the pages written in it. Zero means unknown.
	since   time.Duration
	written float64
}

// left is what remains to be sent if the pod is frozen now.
type left struct {
	pages float64
	dirty time.Duration // time to send the pages
	fixed time.Duration // time for everything else, which no round shortens
}

func (l left) total() time.Duration { return l.dirty + l.fixed }

// observe updates the estimates with a round and returns what is left.
func (e *estimator) observe(r Round) left {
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

// forget discards the observed write pattern, because it has changed.
func (e *estimator) forget() { e.since, e.written = 0, 0 }

// dirty estimates the pages written since the round's scan. The dirty set grows ever more slowly, because pages are rewritten.
// For a time shorter than the observed ones, the line through two observations is therefore an upper bound. It is exact if
// pages are written evenly, or all of them constantly. With only one observation, that count is the bound.
func (e *estimator) dirty(r Round) float64 {
	if r.Since <= 0 {
		return float64(r.Present)
	}
	found, share := float64(r.Sent), r.Took.Seconds()/r.Since.Seconds()
	if share >= 1 {
		return found * share
	}
	slope := 0.0 // pages a second
	if e.since.Seconds() > minRatio*r.Since.Seconds() && e.written > found {
		slope = (e.written - found) / (e.since - r.Since).Seconds()
	}
	return max(found*share, found-slope*(r.Since-r.Took).Seconds())
}

// writes estimates the page writes that explain the round's dirty pages, assuming that writes are uniformly random. If nearly
// all pages are dirty, each was written more than once.
func writes(r Round) float64 {
	found, all := float64(r.Sent), float64(r.Present)
	if found < 1 || all < 1 {
		return found
	}
	return max(found, -all*math.Log(max(1-found/all, 1/all)))
}

// transfer returns the time to send the given bytes.
func (e *estimator) transfer(bytes float64) time.Duration {
	switch {
	case bytes <= 0:
		return 0
	case e.rate <= 0:
		return math.MaxInt64 / 4 // nothing has been acknowledged
	}
	return time.Duration(min(bytes/e.rate*float64(time.Second), math.MaxInt64/4))
}
