package preflight

import (
	"fmt"
	"maps"
	"slices"

	"github.com/drover-mesh/drover/agent/internal/preserve"
)

// maxWarnings limits the warnings of one scan. Reasons can name files, and a pod can have any number of those.
const maxWarnings = 20

// warn records that a process has state which no move keeps, and that it is likely to notice the loss.
func (sc *scanner) warn(p *process, fix, reason string, args ...any) {
	sc.warned = append(sc.warned, finding{container: p.container, process: p, reason: fmt.Sprintf(reason, args...), fix: fix})
}

// warnIfPersistent is warn for state that a busy program has for a moment. args can differ between scans, as the directories of a walk do.
func (sc *scanner) warnIfPersistent(p *process, fix, reason string, args ...any) {
	sc.warned = append(sc.warned, finding{
		container: p.container, process: p, reason: fmt.Sprintf(reason, args...), topic: reason, fix: fix, transient: !sc.warnAtOnce, seen: 1,
	})
}

// warnPod is warn for state that belongs to the whole pod.
func (sc *scanner) warnPod(fix, reason string, args ...any) {
	sc.warned = append(sc.warned, finding{container: sc.containers[0], reason: fmt.Sprintf(reason, args...), fix: fix})
}

// note is warn for a loss that most programs don't care about.
func (sc *scanner) note(p *process, reason string, args ...any) {
	sc.noted = append(sc.noted, finding{container: p.container, process: p, reason: fmt.Sprintf(reason, args...)})
}

// harm is warn for a loss of data or confinement, or one that breaks the program. p is nil if the state belongs to the whole pod.
func (sc *scanner) harm(p *process, name preserve.Finding, fix, reason string, args ...any) {
	f := finding{container: sc.containers[0], process: p, reason: fmt.Sprintf(reason, args...), fix: fix}
	if p != nil {
		f.container = p.container
	}
	sc.harmed[name] = append(sc.harmed[name], f)
}

// relies records that a process has state which only some nodes can keep. p is nil if the state belongs to the whole pod.
func (sc *scanner) relies(p *process, kind preserve.Kind) {
	if !slices.Contains(sc.uses[kind], p) {
		sc.uses[kind] = append(sc.uses[kind], p)
	}
}

// passingUse is state that may go away by itself.
type passingUse struct {
	kind    preserve.Kind
	of      string // identifies the instance
	process *process
	seen    int // number of consecutive scans that found it
}

func (u passingUse) unconfirmed() bool { return u.seen < confirmations }

// reliesIfSame is relies for state that can refuse a move, and so counts only if consecutive scans find the same instance of it.
func (sc *scanner) reliesIfSame(p *process, of string, kind preserve.Kind) {
	if sc.kept.Has(kind) {
		sc.relies(p, kind)
		return
	}
	sc.passing = append(sc.passing, passingUse{kind, of, p, 1})
}

// carryUses adds the previous scan's counts to the passing uses that persist.
func (sc *scanner) carryUses(before []passingUse) {
	seen := map[passingUse]int{}
	for _, u := range before {
		seen[passingUse{kind: u.kind, of: u.of}] = u.seen
	}
	for i, u := range sc.passing {
		sc.passing[i].seen += seen[passingUse{kind: u.kind, of: u.of}]
	}
}

// lines returns one line for each reason and container.
func (sc *scanner) lines(found []finding) (lines []string) {
	slices.SortStableFunc(found, sc.order)
	all := refusals(found)
	for i, r := range all {
		if i == maxWarnings {
			return append(lines, fmt.Sprintf("%d more are not shown", len(all)-i))
		}
		line := r.sentence()
		if r.Cure != "" {
			line += " (" + r.Cure + ")"
		}
		lines = append(lines, line)
	}
	return lines
}

func (r Refusal) sentence() string {
	if r.Process == "" {
		return r.Reason
	}
	return fmt.Sprintf("%s in container %s: %s", r.Who(), r.Container, r.Reason)
}

// harms returns one entry for each reason and container, and at most maxWarnings of each name.
func (sc *scanner) harms() (all []preserve.Harm) {
	for _, name := range slices.Sorted(maps.Keys(sc.harmed)) {
		slices.SortStableFunc(sc.harmed[name], sc.order)
		merged := refusals(sc.harmed[name])
		for _, r := range merged[:min(len(merged), maxWarnings)] {
			all = append(all, preserve.Harm{Name: name, Reason: r.sentence(), Fix: r.Cure})
		}
	}
	return all
}

// usedKinds returns one entry for each kind that the pod relies on, and names the first process that does.
func (sc *scanner) usedKinds() []preserve.Use {
	var all []preserve.Use
	for _, kind := range slices.Sorted(maps.Keys(sc.uses)) {
		users := slices.DeleteFunc(sc.uses[kind], func(p *process) bool { return p == nil })
		who := "the pod"
		if len(users) > 0 {
			first := Refusal{Process: users[0].name, PID: users[0].nsPID, Others: make([]int, len(users)-1)}
			who = first.Who() + " in container " + users[0].container.Name
		}
		all = append(all, preserve.Use{Kind: kind, Who: who})
	}
	return all
}
