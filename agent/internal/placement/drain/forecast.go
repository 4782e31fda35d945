package drain

import (
	"cmp"
	"slices"
	"time"
)

const (
	// maxPerNode limits the moves from or to one node, since checkpoints and restores compete for its CPUs while pods are frozen.
	maxPerNode = 8
	// maxParallel limits the moves of a site's drain.
	maxParallel = 64
	// linkLoad limits the sum of the duty cycles on a link. Above 1, the link stays busy while some moves prepare or restore. Below
	// 2, two large pods never share it: both would finish late, and their pre-copy rounds might not converge.
	linkLoad = 1.5
	// assumedRate is 100 Mbit/s, in bytes per second. It stands in for a rate that was never measured.
	assumedRate = 12.5e6
	// Besides its transfer, a move takes about setupTime plus setupRoundTrips.
	setupTime       = time.Second
	setupRoundTrips = 15
)

// A link connects two sites. All moves between them share its rate.
type link struct {
	from, to string
	rate     float64 // bytes per second; 0 if unknown
	rtt      time.Duration
}

func (l *link) speed() float64 { return cmp.Or(l.rate, assumedRate) }

// setup returns the seconds of a move during which it does not load the link.
func (l *link) setup() float64 { return (setupTime + setupRoundTrips*l.rtt).Seconds() }

// A job is one move, or the moves of a group.
type job struct {
	items []*item
	link  *link
	// start and end are forecast, in seconds since the first move.
	start, end float64
}

// transfer returns the seconds for which the job needs the whole link.
func (j *job) transfer() (seconds float64) {
	for _, it := range j.items {
		seconds += float64(it.bytes) / j.link.speed()
	}
	return seconds
}

// duty returns the share of its time during which the job sends.
func (j *job) duty() float64 { return j.transfer() / (j.transfer() + j.link.setup()) }

// fits reports whether the job may start next to the running ones. A group that exceeds a limit starts when it has that to itself.
func (j *job) fits(running []*job, parallel int) bool {
	load, moves, nearby := j.duty(), 0, map[string]int{}
	for _, other := range running {
		if other.link == j.link {
			load += other.duty()
		}
		for _, it := range other.items {
			moves++
			nearby[it.Node]++
			nearby[it.target]++
		}
	}
	exceeds := func(used, limit int) bool { return used > 0 && used+len(j.items) > limit }
	crowded := func(it *item) bool { return exceeds(max(nearby[it.Node], nearby[it.target]), maxPerNode) }
	return load <= linkLoad && !exceeds(moves, parallel) && !slices.ContainsFunc(j.items, crowded)
}

// order sorts and forecasts the jobs. The shortest go first, which gets the most done by any deadline. Running pods go before
// stopped pods and volumes, which survive a power cut, unless they would miss the deadline anyway.
func order(jobs []*job, parallel int, deadline float64) {
	const running, idle, late = 0, 1, 2
	rank := func(j *job) int {
		switch {
		case j.items[0].idle:
			return idle
		case j.end > deadline:
			return late
		}
		return running
	}
	for range 2 { // the first forecast shows which are late
		slices.SortStableFunc(jobs, func(a, b *job) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a.transfer(), b.transfer())) })
		simulate(jobs, parallel)
	}
}

// simulate sets when each job starts and ends. A link sends one job after the other, and each then spends the setup time. In reality
// running jobs share the link, but at most one of them is large, so the error is seconds.
func simulate(jobs []*job, parallel int) {
	var running []*job
	waiting, busyUntil := slices.Clone(jobs), map[*link]float64{}
	for now := 0.0; len(waiting) > 0; {
		full := map[*link]bool{}
		waiting = slices.DeleteFunc(waiting, func(j *job) bool {
			if full[j.link] = full[j.link] || !j.fits(running, parallel); full[j.link] {
				return false
			}
			busyUntil[j.link] = max(now, busyUntil[j.link]) + j.transfer()
			j.start, j.end, running = now, busyUntil[j.link]+j.link.setup(), append(running, j)
			return true
		})
		now = slices.MinFunc(running, func(a, b *job) int { return cmp.Compare(a.end, b.end) }).end
		running = slices.DeleteFunc(running, func(j *job) bool { return j.end <= now })
	}
}
