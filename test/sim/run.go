package sim

import "time"

// How long a run is, in virtual time.
const (
	looking = 500 * time.Millisecond
)

// A Run is what came of a seed.
type Run struct {
	Seed      uint64
	Violation *Violation // nil if every rule held
	Seen      map[string]int
	Events    int
	Time      time.Duration // virtual
	Sum       uint64        // of the trace: equal runs have equal sums
	Trace     []string      // if it was asked for
}

// Once lets one seed run. With keep it also tells what happened.
func Once(seed uint64, keep bool) Run {
	d := newDriver(seed, false)
	names := []string{"ams", "fra", "nyc", "sin", "syd"}[:3+d.IntN(3)]
	w := newWorld(seed, keep, names, 3)
	pods := 1 + w.d.IntN(2)
	if w.grouped = seed%4 == 3; w.grouped { // with frequent faults hardly any group would get as far as its freeze
		pods, w.pace = pods+1, time.Minute
	}
	length := w.d.between(30*time.Second, 90*time.Second)
	w.together, w.doomed = seed%8 == 7, seed%8 == 5 || seed%32 == 31
	if w.sharp = seed%8 == 1 || seed%8 == 2 || seed%16 == 7; w.sharp {
		w.pace, length = time.Minute, 3*length
	}
	w.dozy = seed%5 == 4
	w.found(pods)
	w.live()
	for w.d.now < length && w.broken == nil {
		w.d.run(min(length, w.d.now+looking))
	}
	w.heal()
	for until := w.d.now + settleWithin; w.broken == nil; {
		w.d.run(w.d.now + looking)
		unsettled := w.unsettled()
		if unsettled == "" {
			break
		}
		if w.d.now >= until {
			w.violated(ruleHealed, "%s after everything was put right: %s", settleWithin, unsettled)
		}
	}
	seen := map[string]int{}
	for _, r := range rare() {
		seen[string(r)] = w.seen[r]
	}
	return Run{Seed: seed, Violation: w.broken, Seen: seen, Events: w.d.delivered, Time: w.d.now, Sum: w.d.trace.sum, Trace: w.d.trace.lines}
}
