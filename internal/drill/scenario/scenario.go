// Package scenario reads and validates the files that describe fault drills, and holds the built-in catalogue.
package scenario

import (
	"iter"
	"slices"
	"time"
)

// Scenario describes a drill. Parse fills in the defaults.
type Scenario struct {
	Name        string        `yaml:"name"`
	Description string        `yaml:"description"`
	Pod         string        `yaml:"pod"`
	Timeout     time.Duration `yaml:"timeout"`
	Allow       []Risk        `yaml:"allow"`
	// NeedsFailover means that the pod must have a failover policy. A failover step implies it.
	NeedsFailover bool   `yaml:"needsFailover"`
	Steps         []Step `yaml:"steps"`
	Checks        Checks `yaml:"checks"`
	// StopWhen names the checks whose failure halts the drill.
	StopWhen []string `yaml:"stopWhen"`
}

// Risk is harm that a drill may do only if its scenario allows it.
type Risk string

// The risks.
const (
	QuorumLoss Risk = "quorum-loss"
	OtherPods  Risk = "other-pods"
	StateLoss  Risk = "state-loss" // the pod may lose memory and connections if the mesh reports it
)

// Allows reports whether the scenario accepts the risk.
func (s Scenario) Allows(r Risk) bool { return slices.Contains(s.Allow, r) }

// Step is exactly one action, and the faults that strike during it. A repeat has no faults of its own.
type Step struct {
	Move     *Move         `yaml:"move"`
	Drain    *Drain        `yaml:"drain"`
	Failover *Failover     `yaml:"failover"`
	Evacuate *Evacuate     `yaml:"evacuate"`
	Wait     time.Duration `yaml:"wait"`
	Repeat   *Repeat       `yaml:"repeat"`
	Faults   []Fault       `yaml:"faults"`
}

// Move migrates the pod.
type Move struct {
	To   string `yaml:"to"` // a node's name or site:NAME; if empty, the seed chooses
	Mode string `yaml:"mode"`
	With string `yaml:"with"` // a label selector: the matching pods of its namespace move with it, as a group

	Handover string `yaml:"handover"`
}

// Drain moves all pods off a node.
type Drain struct {
	Node string `yaml:"node"` // Source, Leader or a node's name
}

// Failover isolates the pod's node until another node has taken the pod over.
type Failover struct{}

// Evacuate expects the mesh to move the pod by itself, before the step's faults end.
type Evacuate struct{}

// Repeat runs steps several times.
type Repeat struct {
	Times int    `yaml:"times"`
	Steps []Step `yaml:"steps"`
}

// Unrolled yields the steps in the order in which they run, with repeats expanded.
func (s Scenario) Unrolled() iter.Seq[Step] {
	return func(yield func(Step) bool) { unroll(s.Steps, yield) }
}

func unroll(steps []Step, yield func(Step) bool) bool {
	for _, step := range steps {
		if step.Repeat == nil {
			if !yield(step) {
				return false
			}
			continue
		}
		for range step.Repeat.Times {
			if !unroll(step.Repeat.Steps, yield) {
				return false
			}
		}
	}
	return true
}
