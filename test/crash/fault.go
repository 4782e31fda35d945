package main

import (
	"slices"
	"time"

	"github.com/drover-mesh/drover/internal/drill/scenario"
)

// fault is a column of the matrix: a scenario of the drill catalogue, tried at every point where it fits.
type fault struct {
	name     string
	scenario string   // in the catalogue; "" for a move without a fault
	loses    end      // the host that loses power, "" if none
	policy   bool     // the pod has a failover policy
	only     []string // the points where it fits; nil means all
}

func faults() []fault {
	all := []fault{
		{name: "source-agent", scenario: "source-crash"},
		{name: "target-agent", scenario: "target-crash"},
		{name: "panic", scenario: "agent-panic"},
		{name: "leader", scenario: "leader-crash"},
		{name: "criu", scenario: "criu-crash"},
		{name: "source-host", scenario: "source-host"},
		{name: "target-host", scenario: "target-host"},
		{name: "link-cut", scenario: "link-cut"},
		{name: "source-cut", scenario: "source-cut"},
		{name: "target-cut", scenario: "target-cut"},
		{name: "source-dead-cut", scenario: "source-dead-cut"},
		{name: "target-disk-full", scenario: "disk-full"},
		{name: "corruption", scenario: "corruption"},
		{name: "source-host-failover", scenario: "source-host-failover"},
		{name: "target-host-failover", scenario: "target-host-failover"},
		{name: "source-cut-failover", scenario: "source-cut-failover"},
		{name: "target-cut-failover", scenario: "target-cut-failover"},
	}
	for i := range all {
		f, s := &all[i], all[i].load()
		first := s.Steps[0].Faults[0]
		if f.policy = s.NeedsFailover; f.policy || first.Process == scenario.CRIU {
			f.only = first.At
		}
		if f.policy {
			f.only = append(f.only, "target.arm", "source.handover", "target.activate")
		}
		if first.Kind == scenario.PowerLoss {
			f.loses = end(first.Node)
		}
	}
	return all
}

func (f fault) fits(p point) bool { return f.only == nil || slices.Contains(f.only, string(p)) }

func (f fault) load() scenario.Scenario {
	if f.scenario == "" {
		return scenario.Scenario{Name: f.name, Steps: []scenario.Step{{Move: new(scenario.Move)}}}
	}
	s, err := scenario.Builtin(f.scenario)
	if err != nil {
		panic(err) // the catalogue is compiled in
	}
	return s
}

// longOutage outlasts the 5 s after which the source of a frozen pod gives up on its target.
const longOutage = 8 * time.Second

// drill returns the case as a scenario that moves the pod to a node. long extends the outage of a link or host.
func (c testCase) drill(to string, long bool) scenario.Scenario {
	s := c.fault.load()
	s.Pod, s.Timeout, s.Checks.SettleWithin, s.Allow = podName, 3*time.Minute, settleWithin, nil
	if !c.survives() || c.mayForget() {
		s.Allow = []scenario.Risk{scenario.StateLoss}
	}
	step := s.Steps[0]
	step.Move.To, step.Move.Handover = to, "committed"
	if c.early {
		step.Move.Handover = "early"
	}
	for i, f := range step.Faults {
		step.Faults[i].At = []string{string(c.point)}
		if long && (f.Kind == scenario.Partition || f.Kind == scenario.PowerLoss) {
			step.Faults[i].For = max(f.For, longOutage)
		}
	}
	return s
}
