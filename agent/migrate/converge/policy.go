package converge

import (
	"fmt"
	"time"
)

const (
	// little is an estimate so short that another round is pointless.
	little = 5 * time.Millisecond
	// worthwhile is the factor to which an estimate within the budget must shrink to justify another round. Such short rounds
	// are cheap, and clients notice the downtime that they save.
	worthwhile = 2.0 / 3
	// progress is the factor to which an estimate over the budget must shrink to count as progress.
	progress = 0.9
	// Rounds without progress are tolerated until they add up to staleTime or staleRounds, because memory is often written in
	// bursts.
	staleTime   = 2 * time.Second
	staleRounds = 5
	// If the estimate rises above worse times its best, the pod's behaviour has changed and the evaluation restarts. That
	// happens at most chances times.
	worse   = 2
	chances = 3
	// A round with a link outage says nothing about the pod, nor does the round that catches up. Up to excuses such rounds are
	// ignored.
	maxOutages = 10
	// A throttling step aims for a dirty rate of aim times the link rate, so that rounds shrink by that factor. It multiplies
	// the pod's CPU time by a factor between harshest and mildest.
	aim      = 0.5
	mildest  = 0.7
	harshest = 0.1
	// A pod that writes a lot with little CPU time keeps 1/lowest of its usage. It always keeps least cores, the smallest
	// cgroup quota (1 ms per 100 ms).
	lowest = 10
	least  = 0.01
	// With write tracking, the first write to each page causes a fault that costs several times the write itself. The limit of
	// a throttled pod is then multiplied by faulting, so that its clients don't stall.
	faulting = 3
)

// Policy decides about the rounds of one move.
type Policy struct {
	limits Limits
	est    estimator

	begun   bool          // the first round is done
	best    time.Duration // the lowest estimate for the dirty pages since the evaluation restarted
	stale   int           // rounds without progress
	wasted  time.Duration // their total duration
	chances int           // remaining restarts of the evaluation
	cuts    int           // rounds ignored because of a link outage

	used       float64 // cores used before throttling
	cores      float64 // the current limit; 0 means no throttle
	catchingUp bool    // the next round sends pages written before the throttle, before tracking began, or during an outage
}

// New returns the policy for a new move.
func New(l Limits) *Policy { return &Policy{limits: l.orDefaults(), chances: chances} }

// Anew returns a fresh policy for another transfer of the same pod. It keeps the current throttle.
func (p *Policy) Anew() *Policy {
	next := New(p.limits)
	next.used, next.cores = p.used, p.cores
	return next
}

// Next decides what to do after a round. The rounds always end: each one either lowers the best estimate by a tenth, down to
// little, or is one of a bounded number that don't. The number of throttling steps is bounded too.
func (p *Policy) Next(r Round) Decision {
	l := p.est.observe(r)
	d := Decision{
		Do: Again, Cores: p.cores, Share: p.share(),
		Estimate: l.total(), Dirty: int(l.pages), LinkRate: p.est.rate,
	}
	if r.Since > 0 {
		d.DirtyRate = writes(r) * p.est.perPage / r.Since.Seconds()
	}
	p.judge(&d, r, l)
	if p.shouldTrack(r) && (d.Do == Freeze || d.Do == Hybrid) {
		d.Do = Watch // a frozen pod must not wait until all of its memory is read
	}
	if d.Do == Watch && p.cores > 0 {
		p.cores = min(p.cores*faulting, p.used)
		d.Cores, d.Share = p.cores, p.share()
	}
	return d
}

func (p *Policy) judge(d *Decision, r Round, l left) {
	fits := l.total() <= p.limits.Budget || l.dirty <= max(little, l.fixed/10) // or the fixed part dominates, so more rounds can't help
	switch {
	case !p.begun:
		p.begun, p.best, p.catchingUp = true, l.dirty, r.Cut
		d.Why = "first full copy"
		return
	case fits && l.dirty <= little:
		d.Do, d.Why = Freeze, "converged"
		return
	case r.Cut && p.cuts < maxOutages:
		p.cuts, p.catchingUp = p.cuts+1, true
		d.Why = "the link was down for a while"
		return
	case p.catchingUp:
		p.reevaluate(l)
		d.Why = "catching up on earlier writes"
		return
	}
	last := p.best
	p.count(r, l)
	switch {
	case p.shouldTrack(r) && p.reads(r):
		d.Do, d.Why, p.catchingUp = Watch, "scanning all memory takes longer than sending the dirty pages", true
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

// reevaluate restarts the evaluation after a throttling step or a round that caught up.
func (p *Policy) reevaluate(l left) {
	p.catchingUp = false
	p.est.forget()
	p.restart(l.dirty)
}

func (p *Policy) restart(from time.Duration) { p.best, p.stale, p.wasted = from, 0, 0 }

// count records whether the round made progress.
func (p *Policy) count(r Round, l left) {
	if float64(l.dirty) <= progress*float64(p.best) {
		p.restart(l.dirty)
		return
	}
	p.stale++
	p.wasted += r.Took
}

func (p *Policy) stuck() bool { return p.stale >= staleRounds || p.wasted >= staleTime }

// shouldTrack reports whether the kernel's write tracking is available and worth turning on. For a throttled pod it is
// worthwhile only if reading memory exceeds the budget: the extra CPU time for page faults would also let the pod write more.
func (p *Policy) shouldTrack(r Round) bool {
	return r.Blind && (p.cores == 0 || r.Took > p.limits.Budget && p.reads(r))
}

// reads reports whether a round spent most of its time finding dirty pages rather than sending them.
func (p *Policy) reads(r Round) bool { return float64(r.Bytes)/p.est.rate < r.Took.Seconds()/2 }

// diverge applies the configured Answer when rounds don't get shorter.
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

// throttle lowers the pod's CPU limit and reports whether that was possible.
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
	p.cores, p.catchingUp = max(uses*factor, floor, least), true
	d.Do, d.Cores, d.Share = Throttle, p.cores, p.share()
	return true
}

func (p *Policy) share() float64 {
	if p.cores == 0 {
		return 1
	}
	return min(p.cores/p.used, 1)
}
