package converge

import (
	"fmt"
	"time"
)

const (
	// little is an estimate that no round is worth making shorter.
	little = 5 * time.Millisecond
	// worthwhile is what an estimate within the budget must come down to for yet another round: rounds that short cost nothing,
	// and what they take off the downtime clients notice.
	worthwhile = 2.0 / 3
	// progress is what one beyond the budget must come down to for rounds to get shorter at all.
	progress = 0.9
	// Rounds that make no progress are borne until they have taken staleTime together, or are staleRounds: memory is often
	// written in bursts.
	staleTime   = 2 * time.Second
	staleRounds = 5
	// A pod that writes more than it did is another one to judge anew: worse times its best, chances times.
	worse   = 2
	chances = 3
	// A round in which the link was down says nothing of the pod, nor does the one that catches up. Beyond so many the link is what it is.
	excuses = 10
	// A step of throttling aims at aim of what the link carries, so that rounds get shorter by as much; it takes mildest of the
	// processor time at least, and harshest at most.
	aim      = 0.5
	mildest  = 0.7
	harshest = 0.1
	// A pod that uses little and writes much all the same keeps a part of that, one in lowest; and least cores, which is the
	// smallest quota of a cgroup (1 ms of each 100).
	lowest = 10
	least  = 0.01
	// Once its writes are noted, the first to each page takes a page fault: some times the processor time of the write itself. A pod that
	// is throttled has more from then on, or its clients would wait.
	faulting = 3
)

// Policy decides about the rounds of one move.
type Policy struct {
	limits Limits
	est    estimator

	begun   bool          // there was a round
	best    time.Duration // the least that pages have been estimated at since the pod was judged anew
	stale   int           // rounds without progress
	wasted  time.Duration // that they took
	chances int           // how often it may be judged anew still
	cuts    int           // rounds that were excused

	used     float64 // cores, before it was throttled
	cores    float64 // that it has; 0 is no throttle
	settling bool    // what the next round sends was written before the throttle, before writes are noted, or while the link was down
}

// New begins a move.
func New(l Limits) *Policy { return &Policy{limits: l.orDefaults(), chances: chances} }

// Anew begins to judge something else of the same pod, which is throttled as it is.
func (p *Policy) Anew() *Policy {
	next := New(p.limits)
	next.used, next.cores = p.used, p.cores
	return next
}

// Next decides what to do after a round. At some round it ends them: every other one makes the best estimate a tenth shorter,
// down to little, or is one of a bounded number that don't; and there are only so many steps to throttle the pod by.
func (p *Policy) Next(r Round) Decision {
	l := p.est.look(r)
	d := Decision{
		Do: Again, Cores: p.cores, Share: p.share(),
		Estimate: l.total(), Dirty: int(l.pages), LinkRate: p.est.rate,
	}
	if r.Since > 0 {
		d.DirtyRate = writes(r) * p.est.perPage / r.Since.Seconds()
	}
	p.judge(&d, r, l)
	if p.noting(r) && (d.Do == Freeze || d.Do == Hybrid) {
		d.Do = Watch // a frozen pod must not wait until all of its memory is read
	}
	if d.Do == Watch && p.cores > 0 {
		p.cores = min(p.cores*faulting, p.used)
		d.Cores, d.Share = p.cores, p.share()
	}
	return d
}

func (p *Policy) judge(d *Decision, r Round, l left) {
	fits := l.total() <= p.limits.Budget || l.dirty <= max(little, l.fixed/10) // else it never will: the rest takes longer
	switch {
	case !p.begun:
		p.begun, p.best, p.settling = true, l.dirty, r.Cut
		d.Why = "first full copy"
		return
	case fits && l.dirty <= little:
		d.Do, d.Why = Freeze, "converged"
		return
	case r.Cut && p.cuts < excuses:
		p.cuts, p.settling = p.cuts+1, true
		d.Why = "the link was down for a while"
		return
	case p.settling:
		p.settle(l)
		d.Why = "catching up on earlier writes"
		return
	}
	last := p.best
	p.count(r, l)
	switch {
	case p.noting(r) && p.reads(r):
		d.Do, d.Why, p.settling = Watch, "scanning all memory takes longer than sending the dirty pages", true
	case fits && float64(l.dirty) > worthwhile*float64(last):
		d.Do, d.Why = Freeze, "converged; another round would gain little"
	case fits:
		d.Why = "within the budget and shrinking fast"
	case !p.stuck():
		d.Why = "shrinking"
		if p.stale > 0 {
			d.Why = "not shrinking; trying again"
		}
	case l.dirty > worse*p.best && p.chances > 0:
		p.chances--
		p.restart(l.dirty)
		d.Why = "the dirty rate has risen"
	case p.limits.Answer == AnswerThrottle && l.dirty <= min(l.fixed, p.limits.Budget/2):
		d.Do, d.Why = Freeze, "throttling would gain little: most of the remaining time is not spent on dirty pages"
	default:
		p.diverge(d, r)
	}
}

// settle begins to judge a pod anew that has just been throttled, or caught up with.
func (p *Policy) settle(l left) {
	p.settling = false
	p.est.forget()
	p.restart(l.dirty)
}

func (p *Policy) restart(from time.Duration) { p.best, p.stale, p.wasted = from, 0, 0 }

// count notes whether the round has brought anything.
func (p *Policy) count(r Round, l left) {
	if float64(l.dirty) <= progress*float64(p.best) {
		p.restart(l.dirty)
		return
	}
	p.stale++
	p.wasted += r.Took
}

func (p *Policy) stuck() bool { return p.stale >= staleRounds || p.wasted >= staleTime }

// noting says whether the kernel could note what is written, and that would pay. Not so for a pod that is throttled, unless it is the reading
// that takes longer than the budget: the processor time that it would need for its page faults it could also use to write.
func (p *Policy) noting(r Round) bool {
	return r.Blind && (p.cores == 0 || r.Took > p.limits.Budget && p.reads(r))
}

// reads says whether a round took its time to find out what was written, and not to send it.
func (p *Policy) reads(r Round) bool { return float64(r.Bytes)/p.est.rate < r.Took.Seconds()/2 }

// diverge answers to rounds that don't get shorter.
func (p *Policy) diverge(d *Decision, r Round) {
	d.Diverges = true
	d.Why = "not converging: the pod dirties memory as fast as the link sends it"
	switch p.limits.Answer {
	case AnswerHybrid:
		d.Do = Hybrid
	case AnswerFail:
		d.Do = Fail
	case AnswerThrottle:
		if p.throttle(d, r) {
			return
		}
		fallthrough
	default:
		d.Do = Freeze
	}
}

// throttle takes processor time from the pod, if it has any to give.
func (p *Policy) throttle(d *Decision, r Round) bool {
	uses := r.Cores
	if p.cores > 0 && (uses == 0 || uses > p.cores) {
		uses = p.cores
	}
	floor := min(p.limits.Floor, max(p.used, uses)/lowest)
	switch {
	case uses == 0:
		d.Why += "; cannot throttle it, because its CPU usage is unknown"
		return false
	case uses <= max(floor, least) && p.cores > 0:
		d.Why += fmt.Sprintf(", even when throttled to %.0f %% of a core", 100*p.cores)
		return false
	case uses <= least:
		d.Why += fmt.Sprintf(", and already uses no more than the minimum quota, %.0f %% of a core", 100*least)
		return false
	}
	if p.cores == 0 {
		p.used = uses
	}
	factor := mildest
	if d.DirtyRate > 0 {
		factor = min(max(aim*d.LinkRate/d.DirtyRate, harshest), mildest)
	}
	p.cores, p.settling = max(uses*factor, floor, least), true
	d.Do, d.Cores, d.Share = Throttle, p.cores, p.share()
	return true
}

func (p *Policy) share() float64 {
	if p.cores == 0 {
		return 1
	}
	return min(p.cores/p.used, 1)
}
