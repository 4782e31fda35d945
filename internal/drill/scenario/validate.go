package scenario

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/drover-mesh/drover/internal/yamlfile"
)

const (
	maxFileSize    = 256 << 10
	maxDescription = 1000
	maxSteps       = 10_000 // with repeats expanded
	maxTimeout     = 7 * 24 * time.Hour
	maxMistakes    = 100

	defaultStepTime     = 5 * time.Minute
	defaultSettleWithin = 30 * time.Second
)

var (
	namePattern   = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
	objectPattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._/-]{0,252}$`)
)

// validator collects a scenario's mistakes, and fills in the defaults that depend on other fields.
type validator struct {
	doc      yamlfile.Document
	mistakes []*yamlfile.Error
}

func (v *validator) failf(path, format string, args ...any) {
	if len(v.mistakes) < maxMistakes {
		v.mistakes = append(v.mistakes, v.doc.Errorf(path, format, args...))
	}
}

func (v *validator) has(path string) bool {
	_, ok := v.doc.At(path)
	return ok
}

// want records a mistake unless ok.
func (v *validator) want(ok bool, path, what string) {
	switch {
	case ok:
	case v.has(path):
		v.failf(path, "want %s", what)
	default:
		v.failf(path, "is missing: want %s", what)
	}
}

func (v *validator) oneOf(path, noun, word string, valid ...string) bool {
	switch {
	case slices.Contains(valid, word):
		return true
	case word == "":
		v.want(false, path, "one of "+strings.Join(valid, ", "))
	case len(v.mistakes) < maxMistakes:
		v.failf(path, "unknown %s %s: %s", noun, yamlfile.Quote(word), yamlfile.Suggest(word, valid))
	}
	return false
}

// exactlyOne returns the one of the keys that the map at path has, or "" after recording a mistake.
func (v *validator) exactlyOne(path string, keys ...string) string {
	found := slices.DeleteFunc(v.doc.Keys(path), func(key string) bool { return !slices.Contains(keys, key) })
	switch len(found) {
	case 1:
		return found[0]
	case 0:
		v.failf(path, "want one of %s", strings.Join(keys, ", "))
	default:
		v.failf(path+"."+found[1], `cannot be combined with %s: begin a new item with "- "`, found[0])
	}
	return ""
}

func (v *validator) name(path, name string) {
	v.want(namePattern.MatchString(name), path, "a name of up to 63 letters, digits, dots, dashes and underscores")
}

func (v *validator) selector(path, word string) {
	v.want(objectPattern.MatchString(strings.TrimPrefix(word, SitePrefix)), path, "source, target, leader, a node's name or site:NAME")
}

func isTarget(selector string) bool { return strings.TrimPrefix(selector, SitePrefix) == Target }

func index(path string, i int) string { return fmt.Sprintf("%s[%d]", path, i) }

func (v *validator) scenario(s *Scenario) {
	v.name("name", s.Name)
	s.Description = strings.Join(strings.Fields(s.Description), " ")
	v.want(len(s.Description) <= maxDescription && !strings.ContainsFunc(s.Description, unicode.IsControl),
		"description", fmt.Sprintf("at most %d bytes without control characters", maxDescription))
	v.want(s.Pod == "" || objectPattern.MatchString(s.Pod), "pod", "a pod's name")
	for i, risk := range s.Allow {
		v.oneOf(index("allow", i), "risk", string(risk), string(QuorumLoss), string(OtherPods), string(StateLoss))
	}
	v.want(v.steps("steps", s.Steps) <= maxSteps, "steps", fmt.Sprintf("at most %d steps, counting each repetition", maxSteps))
	v.checks(s)
	if len(v.mistakes) > 0 {
		return // the steps may be too many to unroll
	}
	var waits, budget time.Duration
	for step := range s.Unrolled() {
		s.NeedsFailover = s.NeedsFailover || step.Failover != nil
		longest := step.Wait
		for _, f := range step.Faults {
			longest = max(longest, f.After+f.For)
		}
		waits, budget = waits+longest, budget+longest+defaultStepTime
	}
	v.want(waits < maxTimeout, "steps", "waits and faults of less than 7d in total")
	if v.has("timeout") {
		v.want(s.Timeout > waits && s.Timeout <= maxTimeout, "timeout", fmt.Sprintf("more than the %s that the waits and faults take, and at most 7d", waits))
	}
	s.Timeout = cmp.Or(s.Timeout, min(budget, maxTimeout))
}

// steps returns how many steps would run. It stops counting above maxSteps.
func (v *validator) steps(path string, steps []Step) int {
	v.want(len(steps) > 0, path, `at least one step, such as "- move: {}"`)
	count := 0
	for i, step := range steps {
		count = min(count+v.step(index(path, i), step), maxSteps+1)
	}
	return count
}

func (v *validator) step(path string, s Step) int {
	switch v.exactlyOne(path, "move", "drain", "failover", "evacuate", "wait", "repeat") {
	case "move":
		if to := s.Move.To; to != "" {
			v.want(to != Source && !isTarget(to) && objectPattern.MatchString(strings.TrimPrefix(to, SitePrefix)),
				path+".move.to", "a node's name or site:NAME; leave it out to let the seed choose")
		}
		if s.Move.Mode != "" {
			v.oneOf(path+".move.mode", "mode", s.Move.Mode, "stop-copy", "pre-copy", "post-copy", "hybrid")
		}
		if s.Move.Handover != "" {
			v.oneOf(path+".move.handover", "hand-over", s.Move.Handover, "auto", "early", "committed")
		}
	case "drain":
		s.Drain.Node = cmp.Or(s.Drain.Node, Source)
		v.want(s.Drain.Node != Target && objectPattern.MatchString(s.Drain.Node), path+".drain.node", "source, leader or a node's name")
	case "evacuate":
		v.want(len(s.Faults) > 0, path+".faults", "a fault that raises an alarm, such as memory-leak")
	case "wait":
		v.want(s.Wait > 0 && s.Wait <= 24*time.Hour, path+".wait", "a duration above 0 and up to 24h")
	case "repeat":
		if len(s.Faults) > 0 {
			v.failf(path+".faults", "a repeat has no faults of its own: put them on its steps")
		}
		v.want(s.Repeat.Times > 0, path+".repeat.times", "a number above 0")
		return min(max(s.Repeat.Times, 0), maxSteps+1) * v.steps(path+".repeat.steps", s.Repeat.Steps)
	case "":
		return 1
	}
	v.want(len(s.Faults) <= maxFaults, path+".faults", fmt.Sprintf("at most %d faults in one step", maxFaults))
	for i := range min(len(s.Faults), maxFaults) {
		v.fault(index(path+".faults", i), &s.Faults[i], s)
	}
	return 1
}
