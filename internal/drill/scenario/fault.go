package scenario

import (
	"slices"
	"time"
)

// The kinds of fault.
const (
	Kill           = "kill"
	Pause          = "pause"
	Panic          = "panic"
	Partition      = "partition"
	Loss           = "loss"
	Delay          = "delay"
	Rate           = "rate"
	DiskFull       = "disk-full"
	CPUPressure    = "cpu-pressure"
	MemoryPressure = "memory-pressure"
	MemoryLeak     = "memory-leak"
	PowerLoss      = "power-loss"
	Corruption     = "corruption"
)

// The processes that can be killed or paused.
const (
	Agent     = "agent"
	CRIU      = "criu"
	Container = "container"
)

// Words that select nodes. Any other word is a node's name.
const (
	Source     = "source" // the pod's node when the step begins
	Target     = "target"
	Leader     = "leader"
	SitePrefix = "site:" // followed by a site's name, or by one of the words above for that node's site
)

// Fault is something that goes wrong during a step.
type Fault struct {
	Kind string `yaml:"kind"`
	// Node selects where. If empty, it is the end of the move that reaches the point, or else the source.
	Node string `yaml:"node"`
	// At lists points of a move, of which the seed picks one. A step's faults with equal lists get the same point.
	At []string `yaml:"at"`
	// After is the time from the step's start, if At is empty.
	After time.Duration `yaml:"after"`
	// For is how long the fault lasts. When killing an agent, it keeps the agent down for that long.
	For time.Duration `yaml:"for"`

	Process   string        `yaml:"process"`
	Container string        `yaml:"container"`
	Peers     []string      `yaml:"peers"` // if empty, all other nodes
	OneWay    bool          `yaml:"oneWay"`
	Percent   float64       `yaml:"percent" unit:"percent"`
	Delay     time.Duration `yaml:"delay"`
	Rate      int64         `yaml:"rate" unit:"rate"` // bits per second
	Cores     int           `yaml:"cores"`
	Memory    int64         `yaml:"memory" unit:"size"` // bytes
}

// Network reports whether the fault acts on the traffic between its node and its peers.
func (f Fault) Network() bool {
	return slices.Contains([]string{Partition, Loss, Delay, Rate, Corruption}, f.Kind)
}

// LabOnly reports whether only a lab can inject the fault.
func (f Fault) LabOnly() bool {
	return f.Kind == PowerLoss || f.Kind == MemoryLeak || f.Kind == Corruption || f.Kind == Kill && f.For > 0
}

// Points returns the points of a move at which a fault can strike, in the order in which the move reaches them.
func Points() []string {
	return []string{
		"source.preflight", "target.preflight", "source.reserve", "target.reserve",
		"source.presync", "target.presync", "source.precopy", "target.precopy",
		"source.freeze", "source.final", "source.seized", "target.final", "source.dumped",
		"target.restore", "target.activate", "target.gate", "target.resume", "target.release", "target.complete",
		"source.retire", "target.retire",
	}
}

// AllPoints adds the points that older agents don't have, and that "any" therefore leaves out.
func AllPoints() []string {
	all := Points()
	all = slices.Insert(all, slices.Index(all, "source.final"), "target.arm")
	return slices.Insert(all, slices.Index(all, "target.restore"), "source.handover")
}
