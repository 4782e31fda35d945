package preserve

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
)

// Kind names a kind of state.
type Kind string

// rule says what a kind needs, and what happens without it.
type rule struct {
	kind    Kind
	patch   string // the patch in configs/criu that it needs, without ".patch"; "" if the agent alone keeps it
	arch    string // the only architecture that has it, if any
	modules string // the kernel modules that it needs, if any
	what    string // completes "nginx (pid 7) has ..."
	effect  string // what the program sees if the state is lost, such as "they are lost"
	refuse  bool   // the move is refused instead of warned of
	harms   bool   // the move is refused, unless the user accepts the loss by the kind's name
	target  bool   // only an older target loses it
}

// Set is the kinds that a node can keep. It is nil if the agent is too old to say.
type Set []Kind

// Supported returns the kinds that this agent can keep, given the patches of its CRIU.
func Supported(hasPatch func(name string) bool) Set { return supported(rules(), hasPatch) }

func supported(rules []rule, hasPatch func(name string) bool) Set {
	s := Set{}
	for _, r := range rules {
		if r.patch == "" || hasPatch(r.patch) {
			s = append(s, r.kind)
		}
	}
	return s
}

// Patches returns the CRIU patches that some kind needs on this architecture, in alphabetical order.
func Patches() []string {
	var names []string
	for _, r := range rules() {
		if r.patch != "" && (r.arch == "" || r.arch == runtime.GOARCH) && !slices.Contains(names, r.patch) {
			names = append(names, r.patch)
		}
	}
	slices.Sort(names)
	return names
}

// Has reports whether the set contains a kind.
func (s Set) Has(k Kind) bool { return slices.Contains(s, k) }

// Intersect returns the kinds that are in both sets.
func (s Set) Intersect(other Set) Set {
	return slices.DeleteFunc(slices.Clone(s), func(k Kind) bool { return !other.Has(k) })
}

// Use says that a pod has state of some kind.
type Use struct {
	Kind Kind   `json:"kind"`
	Who  string `json:"who"` // such as "nginx (pid 7) in container web", or "the pod"
}

// End is one end of a move.
type End struct {
	Node  string
	Kinds Set
}

// Loss is state that one end of a move can't keep.
type Loss struct {
	Node   string // the end that can't keep it
	Reason string
	Fix    string
	Refuse bool    // the pod would not work without it
	Harm   Finding // set if the loss is a [Harm]
}

// String formats the loss as a warning.
func (l Loss) String() string { return l.Reason + " (" + l.Fix + ")" }

// Losses returns what a pod with these uses loses in a move between the ends.
func Losses(uses []Use, ends ...End) []Loss { return losses(rules(), uses, ends) }

func losses(rules []rule, uses []Use, ends []End) []Loss {
	var all []Loss
	for _, use := range uses {
		at := slices.IndexFunc(rules, func(r rule) bool { return r.kind == use.Kind })
		lacking := slices.DeleteFunc(slices.Clone(ends), func(e End) bool { return e.Kinds.Has(use.Kind) })
		if len(lacking) == 0 {
			continue
		}
		r := rule{what: "state of the kind " + string(use.Kind), effect: "it is lost"} // from the checkpoint of a newer agent
		if at >= 0 {
			r = rules[at]
		}
		var nodes, fixes []string
		for _, e := range lacking {
			nodes, fixes = append(nodes, e.Node), append(fixes, r.fix(e))
		}
		var harm Finding
		if r.harms {
			harm = Finding(r.kind)
		}
		all = append(all, Loss{
			Node: nodes[0], Harm: harm, Refuse: r.refuse, Fix: strings.Join(slices.Compact(fixes), "; "),
			Reason: fmt.Sprintf("%s has %s, which %s can't keep: %s", use.Who, r.what, strings.Join(slices.Compact(nodes), " and "), r.effect),
		})
	}
	return all
}

func (r rule) fix(e End) string {
	switch {
	case r.modules != "" && e.Kinds != nil:
		return "install " + r.modules + " on " + e.Node + ", and restart its agent"
	case r.patch == "":
		return "upgrade drover on " + e.Node
	case e.Kinds == nil:
		return "upgrade drover and drover-criu on " + e.Node
	}
	return "install the current drover-criu on " + e.Node
}

// Unchecked warns that a source is too old to keep any of the kinds, or to look for them.
func Unchecked(source string) string {
	var what []string
	for _, r := range rules() {
		if !r.refuse && !r.target { // an old source refuses the former itself
			what = append(what, r.what)
		}
	}
	return fmt.Sprintf("%s runs an older drover; if the pod has any of these, they are lost: %s (upgrade drover and drover-criu on %s)",
		source, strings.Join(slices.Compact(what), "; "), source)
}
