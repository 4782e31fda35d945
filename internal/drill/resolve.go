package drill

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill/scenario"
)

// takeoverTime is what a failover takes beyond the lease and its drift: the fence's bound, an election and the pod's start.
const takeoverTime = 9 * time.Second

// step plans the step with the given number for a pod that is on source.
func (p *planner) step(ctx context.Context, number int, spec scenario.Step, source string) (Step, error) {
	s := Step{Source: source, Faults: []Fault{}, Risks: []string{}, spec: spec}
	what := fmt.Sprintf("planning step %d", number)
	if err := p.chooseAction(ctx, number, &s); err != nil {
		return s, during(what, err)
	}
	for _, f := range s.spec.Faults {
		if err := p.addFault(number, &s, f); err != nil {
			return s, during(what, err)
		}
	}
	for _, r := range p.mesh.risks(s) {
		if r.needs != "" && !p.scenario.Allows(r.needs) {
			return s, during(what, refusal(fmt.Sprintf("to accept that, add %s to the scenario's allow list", r.needs), "%s", r.text))
		}
		s.Risks = append(s.Risks, r.text)
	}
	return s, nil
}

// random returns a generator for one choice, so that no choice depends on how earlier steps went.
func (p *planner) random(step int, choice string) *rand.Rand {
	return rand.New(rand.NewPCG(p.seed, uint64(step)<<32|uint64(crc32.ChecksumIEEE([]byte(choice)))))
}

func (p *planner) chooseAction(ctx context.Context, number int, s *Step) (err error) {
	if err := p.mesh.checkOptedIn(s.Source); err != nil {
		return err
	}
	switch pod := p.mesh.pod.Name; {
	case s.spec.Move != nil:
		if err := p.addCompanions(ctx, s); err != nil {
			return err
		}
		s.Target, err = p.chooseTarget(ctx, number, *s, *s.spec.Move)
		s.Kind, s.Detail = "move", fmt.Sprintf("%s from %s to %s", pod, s.Source, s.Target)
		if len(s.With) > 0 {
			s.Detail += ", with " + list(s.With, ", ")
		}
	case s.spec.Drain != nil:
		s.drained = p.role(*s, cmp.Or(s.spec.Drain.Node, scenario.Source))
		s.Kind, s.Detail = "drain", s.drained
		if s.drained != s.Source {
			return p.mesh.checkOptedIn(s.drained)
		}
		s.Target, err = p.chooseTarget(ctx, number, *s, scenario.Move{})
		s.Detail += " to " + s.Target
	case s.spec.Evacuate != nil:
		s.Kind, s.Detail = "evacuation", fmt.Sprintf("of %s from %s", pod, s.Source)
	case s.spec.Failover != nil:
		s.Kind, s.Detail = "failover", fmt.Sprintf("of %s from %s", pod, s.Source)
		isolation := scenario.Fault{Kind: scenario.Partition, For: (p.mesh.lease()*11/10 + takeoverTime).Round(time.Second)}
		s.spec.Faults = append([]scenario.Fault{isolation}, s.spec.Faults...)
	default:
		s.Kind, s.Detail = "wait", s.spec.Wait.String()
	}
	return err
}

func (p *planner) chooseTarget(ctx context.Context, number int, s Step, move scenario.Move) (target string, err error) {
	candidates := p.mesh.names(func(*node) bool { return true })
	if move.To != "" {
		if candidates, err = p.selectNodes(s, move.To); err != nil {
			return "", err
		}
	}
	candidates = slices.DeleteFunc(candidates, func(name string) bool { return name == s.Source })
	if len(candidates) == 0 {
		return "", refusal("give the move another target", "%s is on %s already", p.mesh.pod.Name, s.Source)
	}
	var reasons []string
	for _, i := range p.random(number, "target").Perm(len(candidates)) {
		if err = p.checkFit(ctx, s, candidates[i], move.Mode); err == nil {
			return candidates[i], nil
		}
		reasons = append(reasons, api.AsError(err).Why)
	}
	return "", refusal(api.AsError(err).Cure, "%s has no node to move to: %s", p.mesh.pod.Name, list(reasons, "; "))
}

// checkFit returns why the drill cannot move the pod to a node. It runs one preflight for each node.
func (p *planner) checkFit(ctx context.Context, s Step, name, mode string) error {
	if err := p.mesh.checkOptedIn(name); err != nil {
		return err
	}
	if p.mesh.node(name).Cordoned {
		return refusal("run drover node uncordon "+name, "%s is cordoned", name)
	}
	if err, known := p.unfit[name]; known {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	refusals, err := p.preflight(ctx, s, name, mode)
	if err != nil {
		return err
	}
	if len(refusals) > 0 {
		err = refusal(refusals[0].Cure, "%s: %s", refusals[0].Node, refusals[0].Reason)
	}
	p.unfit[name] = err
	return err
}

// role returns the node for source, target or leader, and any other word as it is.
func (p *planner) role(s Step, word string) string {
	switch word {
	case scenario.Source:
		return s.Source
	case scenario.Target:
		return s.Target
	case scenario.Leader:
		return p.mesh.status.Leader
	}
	return word
}

// selectNodes returns the nodes that the selectors name, sorted.
func (p *planner) selectNodes(s Step, selectors ...string) (names []string, err error) {
	for _, selector := range selectors {
		word, isSite := strings.CutPrefix(selector, scenario.SitePrefix)
		name, site := p.role(s, word), word
		if n := p.mesh.node(name); n != nil && name != word {
			site = n.Site
		}
		found := p.mesh.names(func(n *node) bool { return isSite && n.Site == site || !isSite && n.Name == name })
		if len(found) == 0 {
			return nil, api.Errorf(api.NotFound, "", "%q matches no node", selector).WithCure("see drover node ls")
		}
		names = append(names, found...)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// addFault adds a fault to the step, once for each node that it selects.
func (p *planner) addFault(number int, s *Step, spec scenario.Fault) error {
	var point string
	if len(spec.At) > 0 {
		if s.Target == "" {
			return refusal("drain source, or time the fault with after", "the step does not move %s, so it reaches no point", p.mesh.pod.Name)
		}
		point = spec.At[p.random(number, strings.Join(spec.At, " ")).IntN(len(spec.At))]
	}
	nodes, err := p.selectNodes(*s, cmp.Or(spec.Node, s.nodeAt(point)))
	if err != nil {
		return err
	}
	peers, err := p.selectNodes(*s, spec.Peers...)
	if err != nil {
		return err
	}
	if spec.Network() && len(peers) == 0 {
		peers = p.mesh.names(func(n *node) bool { return !slices.Contains(nodes, n.Name) })
	}
	for _, name := range nodes {
		f := newFault(fmt.Sprintf("%d-%d", number, len(s.Faults)+1), spec, name, peers, point)
		f.byLab = p.place.Lab != nil && p.place.Lab.Injects(f.wire)
		if err := p.checkFault(f); err != nil {
			return err
		}
		s.Faults = append(s.Faults, f)
	}
	return nil
}

// nodeAt returns the end of the move that reaches a point, or the source if there is no point.
func (s Step) nodeAt(point string) string {
	if strings.HasPrefix(point, scenario.Target+".") {
		return s.Target
	}
	return s.Source
}

func newFault(id string, spec scenario.Fault, node string, peers []string, point string) Fault {
	peers = slices.DeleteFunc(slices.Clone(peers), func(peer string) bool { return peer == node })
	wire := &droverv1.Fault{
		Id: id, Node: node, Kind: spec.Kind, Process: spec.Process, Container: spec.Container, Peers: peers, OneWay: spec.OneWay,
		Percent: spec.Percent, BitsPerSecond: uint64(spec.Rate), Cores: uint32(spec.Cores), MemoryBytes: uint64(spec.Memory),
		Duration: durationpb.New(spec.For), Delay: durationpb.New(spec.Delay),
	}
	return Fault{
		Kind: spec.Kind, Node: node, Peers: peers, Process: spec.Process, At: point,
		AfterMS: api.Milliseconds(spec.After), ForMS: api.Milliseconds(spec.For), spec: spec, wire: wire,
	}
}

func (p *planner) checkFault(f Fault) error {
	pod := p.mesh.pod
	switch container := f.spec.Container; {
	case f.spec.Network() && len(f.Peers) == 0:
		return refusal("name other nodes in peers", "%s has no node at the other end", f)
	case container != "" && !slices.ContainsFunc(pod.Containers, func(c api.Container) bool { return c.Name == container }):
		return refusal("see drover pod describe "+pod.Name, "pod %s has no container %q", pod.Name, container)
	case f.byLab:
		return nil
	case f.spec.LabOnly():
		return refusal("run the drill with --lab", "only a lab can inject %s", f)
	}
	if why, ok := p.mesh.node(f.Node).drills.GetUnsupported()[f.Kind]; ok {
		return refusal("choose another fault, or run the drill with --lab", "%s cannot inject %s: %s", f.Node, f.Kind, why)
	}
	return p.mesh.checkOptedIn(f.Node)
}

// list joins the first few distinct items, sorted.
func list(items []string, separator string) string {
	const shown = 5
	items = slices.Compact(slices.Sorted(slices.Values(items)))
	if len(items) > shown {
		items = append(items[:shown], fmt.Sprintf("and %d more", len(items)-shown))
	}
	return strings.Join(items, separator)
}
