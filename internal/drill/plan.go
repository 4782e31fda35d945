package drill

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/drill/scenario"
)

// Plan is what a drill does if each step goes as intended. A running drill plans each step again, from where the pod is then.
type Plan struct {
	Name   string   `json:"name"`
	Pod    string   `json:"pod"`
	Seed   uint64   `json:"seed"`
	Steps  []Step   `json:"steps"`
	Probes []string `json:"probes"`
	Notes  []string `json:"notes"`
}

// Step is a step of a scenario with its nodes and points chosen.
type Step struct {
	Kind   string   `json:"kind"`
	Detail string   `json:"detail"`
	Source string   `json:"source"`
	Target string   `json:"target,omitempty"`
	With   []string `json:"with,omitempty"` // the other pods of its group
	Faults []Fault  `json:"faults"`
	Risks  []string `json:"risks"` // what else it affects

	spec       scenario.Step
	drained    string
	companions []api.Pod // as they were before the step
}

// Fault is a fault of a scenario on one node.
type Fault struct {
	Kind    string   `json:"kind"`
	Node    string   `json:"node"`
	Peers   []string `json:"peers,omitempty"`
	Process string   `json:"process,omitempty"`
	At      string   `json:"at,omitempty"`
	AfterMS float64  `json:"after_ms"`
	ForMS   float64  `json:"for_ms"`

	spec  scenario.Fault
	wire  *droverv1.Fault
	byLab bool
}

// String describes the fault, such as "pause agent on ams at source.freeze for 3s".
func (f Fault) String() string {
	text := f.result().String()
	if f.spec.After > 0 {
		text += " after " + f.spec.After.String()
	}
	if f.spec.For > 0 {
		text += " for " + f.spec.For.String()
	}
	if f.spec.OneWay {
		text += ", one way"
	}
	return text
}

func (f Fault) result() report.Fault {
	return report.Fault{Kind: f.Kind, Node: f.Node, Peers: f.Peers, Process: f.Process, At: f.At}
}

// faultTime is how long the step's faults last if none overlaps another.
func (s Step) faultTime() (total time.Duration) {
	for _, f := range s.spec.Faults {
		total += f.For
	}
	return total
}

// DryRun returns the plan of a drill, or the error with which Run would refuse it. It changes nothing.
func DryRun(ctx context.Context, place Place, s scenario.Scenario, o Options) (Plan, error) {
	p, err := newPlanner(ctx, place, s, o)
	if err != nil {
		return Plan{}, err
	}
	return p.plan(ctx)
}

// planner turns the steps of a scenario into steps on a mesh.
type planner struct {
	place    Place
	scenario scenario.Scenario
	seed     uint64
	mesh     mesh
	unfit    map[string]error // by node: why the pod cannot move there, or nil if it can
}

func newPlanner(ctx context.Context, place Place, s scenario.Scenario, o Options) (*planner, error) {
	m, err := survey(ctx, place, cmp.Or(o.Pod, s.Pod))
	if d := m.status.Drill; d != nil { // its faults may be what failed the survey
		err = during("planning the drill", alreadyRunning(d.Name, d.Origin, d.Pod))
	}
	if err != nil {
		return nil, err
	}
	if len(s.Checks.Probes) == 0 {
		s.Checks.Probes = defaultProbes(m.pod)
	}
	return &planner{place: place, scenario: s, seed: o.Seed, mesh: m, unfit: map[string]error{m.pod.Node: nil}}, nil
}

func (p *planner) plan(ctx context.Context) (Plan, error) {
	if err := p.checkReady(); err != nil {
		return Plan{}, during("planning the drill", err)
	}
	plan := Plan{Name: p.scenario.Name, Pod: p.mesh.pod.Name, Seed: p.seed, Probes: []string{}, Notes: []string{}}
	source := p.mesh.pod.Node
	for spec := range p.scenario.Unrolled() {
		step, err := p.step(ctx, len(plan.Steps)+1, spec, source)
		if err != nil {
			return Plan{}, err
		}
		plan.Steps, source = append(plan.Steps, step), cmp.Or(step.Target, source)
		if spec.Failover != nil || spec.Evacuate != nil {
			source = p.guessSuccessor(source)
		}
	}
	for _, probe := range p.scenario.Checks.Probes {
		plan.Probes = append(plan.Probes, probe.Name)
	}
	if len(plan.Probes) == 0 {
		plan.Notes = append(plan.Notes, "no probe tests the service: the scenario has none, and the pod declares no TCP port")
	}
	for _, n := range p.mesh.nodes {
		if n.absent != nil {
			plan.Notes = append(plan.Notes, fmt.Sprintf("the checks leave out %s: %s", n.Name, api.AsError(n.absent).Why))
		}
	}
	return plan, nil
}

// guessSuccessor returns a node that may take the pod over from a lost one. The mesh makes the real choice.
func (p *planner) guessSuccessor(lost string) string {
	others := p.mesh.names(func(n *node) bool { return n.Name != lost && n.drills.GetEnabled() })
	return cmp.Or(append(others, lost)...)
}

func (p *planner) checkReady() error {
	if i := slices.IndexFunc(p.mesh.nodes, func(n *node) bool { return n.drills.GetRunning() }); i >= 0 {
		d := p.mesh.nodes[i].drills.GetDrill()
		return alreadyRunning(d.GetName(), d.GetOrigin(), d.GetPod())
	}
	switch pod := p.mesh.pod; {
	case pod.Phase != api.PodRunning && pod.Phase != api.PodSleeping:
		return refusal("see drover pod describe "+pod.Name, "pod %s is %s, and a drill needs it running", pod.Name, pod.Phase)
	case p.scenario.NeedsFailover && !hasPolicy(pod):
		return refusal("run it with the annotation drover.dev/failover: restart, or give it a standby with drover pod replicate",
			"pod %s has no failover policy, so no other node would take it over", pod.Name)
	}
	return nil
}

func alreadyRunning(name, origin, pod string) error {
	return refusal("wait for it, or end it with drover drill halt", "the drill %s is already running, started on %s for pod %s", name, origin, pod)
}

func hasPolicy(pod api.Pod) bool { return pod.Failover != "" || pod.Standby != nil }

// during returns err with what was being done.
func during(what string, err error) error {
	e := *api.AsError(err)
	e.What = what
	return &e
}
