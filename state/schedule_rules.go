package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/state/internal/table"
)

// penalty is the weight of an untolerated PreferNoSchedule taint, and of each pod of skew under a preferred spread rule.
const penalty = 100

func (t PodTerm) matches(pod podMeta) bool {
	return t.Selector.matches(pod.Labels) && slices.ContainsFunc(t.Namespaces, func(s Selector) bool {
		return s.matches(map[string]string{LabelNamespace: pod.Namespace})
	})
}

func (t PodTerm) forbids() bool { return t.Anti && t.Weight == 0 }

// Suits reports whether the node's kind, labels and taints allow a new pod with these needs.
func (n Node) Suits(needs Needs) bool {
	return n.Kubernetes == nil && len(n.unselected(needs)) == 0 && len(n.untolerated(needs, NoSchedule)) == 0
}

// unmetAffinity returns a reason unless a node's labels match the required node affinity.
func (p Placement) unmetAffinity(labels map[string]string) []string {
	var wanted []string
	for _, t := range p.Nodes {
		if t.Weight == 0 {
			if t.Selector.matches(labels) {
				return nil
			}
			wanted = append(wanted, t.Selector.String())
		}
	}
	if wanted == nil {
		return nil
	}
	return []string{"node affinity requires " + strings.Join(wanted, ", or ")}
}

// A verdict is what the placement rules say about one node.
type verdict struct {
	against []string // why the pod can't run there
	points  int      // the sum of the preferences
	notes   []string // one for each preference

	unmeasured int // how many of against are only for lack of a measurement
}

func (v *verdict) exclude(format string, args ...any) {
	v.against = append(v.against, fmt.Sprintf(format, args...))
}

func (v *verdict) prefer(points int, why string) {
	if points != 0 {
		v.points += points
		v.notes = append(v.notes, fmt.Sprintf("preference %+d: %s", points, why))
	}
}

// A rule adds to the verdict on a node. It counts the other pods when it is made, once for all nodes.
type rule func(n Node, v *verdict)

// placementRules returns all rules that concern the pod.
func (s scheduler) placementRules() []rule {
	rules := slices.Concat(s.policyRules(), s.antiAffinityRules(), s.sharingRules(), []rule{s.nodePreferences})
	for _, t := range s.Needs.placement().Pods {
		if !t.forbids() {
			rules = append(rules, s.affinityRule(t))
		}
	}
	for _, r := range s.Needs.placement().Spread {
		rules = append(rules, s.spreadRule(r))
	}
	return rules
}

func judge(n Node, rules []rule) (v verdict) {
	for _, r := range rules {
		r(n, &v)
	}
	return v
}

func (s scheduler) nodePreferences(n Node, v *verdict) {
	for _, t := range s.Needs.placement().Nodes {
		if t.Weight != 0 && t.Selector.matches(n.Labels()) {
			v.prefer(int(t.Weight), "it has "+t.Selector.String())
		}
	}
	for _, why := range n.untolerated(s.Needs, PreferNoSchedule) {
		v.prefer(-penalty, why)
	}
}

// domains maps each node that has the label to its value. The map must not be modified.
func (s scheduler) domains(key string) map[string]string {
	if domains, ok := s.knownDomains[key]; ok {
		return domains
	}
	domains := map[string]string{}
	if s.knownDomains != nil {
		s.knownDomains[key] = domains
	}
	for name, n := range table.All(s.view.t.nodes) {
		if value, ok := n.Labels()[key]; ok {
			domains[name] = value
		}
	}
	return domains
}

// eachOther visits the matching pods other than the one being placed, by name. The kubelet's pods and the agents' don't match each other.
func (s scheduler) eachOther(matches func(podMeta) bool, visit func(Pod)) {
	for name, meta := range table.All(s.view.t.podMeta) {
		if (s.Pod == nil || s.Pod.Name != name) && meta.kubelet == s.meta.kubelet && matches(meta) {
			visit(table.At(s.view.t.pods, name))
		}
	}
}

// countPods counts the matching pods in each domain, as they will be after the open and planned moves and removals.
func (s scheduler) countPods(domains map[string]string, matches func(podMeta) bool) map[string]int {
	counts := map[string]int{}
	s.eachOther(matches, func(pod Pod) {
		if domain, ok := domains[s.destination(pod)]; ok && !pod.Deleting {
			counts[domain]++
		}
	})
	return counts
}

// antiAffinityRules returns the required anti-affinity of the pod, and that of other pods against it. A moving pod counts at both
// ends, because its move may be rolled back.
func (s scheduler) antiAffinityRules() (rules []rule) {
	rivals := map[string][]string{} // pod names by topology key
	for _, t := range s.Needs.placement().Pods {
		if t.forbids() {
			s.eachOther(t.matches, func(pod Pod) { rivals[t.TopologyKey] = append(rivals[t.TopologyKey], pod.Name) })
		}
	}
	for name, terms := range table.All(s.view.t.antiAffinity) {
		for _, t := range terms {
			if t.forbids() && t.matches(s.meta) && (s.Pod == nil || s.Pod.Name != name) {
				rivals[t.TopologyKey] = append(rivals[t.TopologyKey], name)
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(rivals)) {
		rules = append(rules, s.avoid(key, rivals[key]))
	}
	return rules
}

// avoid returns a rule that excludes the domains of these pods.
func (s scheduler) avoid(key string, pods []string) rule {
	domains, occupant := s.domains(key), map[string]string{}
	for _, name := range pods {
		pod := table.At(s.view.t.pods, name)
		for _, node := range append(s.view.t.nodesOf(pod), s.Planned[pod.UID]) {
			if domain, ok := domains[node]; ok {
				occupant[domain] = cmp.Or(occupant[domain], name)
			}
		}
	}
	return func(n Node, v *verdict) {
		if domain, ok := domains[n.Name]; ok && occupant[domain] != "" {
			v.exclude("anti-affinity with pod %s in %s=%s", occupant[domain], key, domain)
		}
	}
}

// checkAntiAffinity returns why the pod can't be on that node, or "". Commands check it again, because two concurrent requests may
// have chosen the same domain.
func (v View) checkAntiAffinity(pod Pod, node string) (reason string) {
	if pod.Needs.Placement == nil && table.Len(v.t.antiAffinity) == 0 {
		return ""
	}
	s := scheduler{Request: Request{Pod: &pod, Needs: pod.Needs}, view: v, meta: metaOf(pod.Manifest)}
	if against := judge(table.At(v.t.nodes, node), s.antiAffinityRules()).against; len(against) > 0 {
		return fmt.Sprintf("node %s can't take the pod: %s", node, against[0])
	}
	return ""
}

// affinityRule handles required affinity, and preferred affinity and anti-affinity.
func (s scheduler) affinityRule(t PodTerm) rule {
	domains := s.domains(t.TopologyKey)
	counts := s.countPods(domains, t.matches)
	first := len(counts) == 0 && t.matches(s.meta) // or a group that requires itself could never start
	weight := int(t.Weight)
	if t.Anti {
		weight = -weight
	}
	return func(n Node, v *verdict) {
		switch domain, ok := domains[n.Name]; {
		case weight != 0 && ok:
			v.prefer(weight*counts[domain], fmt.Sprintf("%s with %s in %s=%s", count(counts[domain], "pod"), t.Selector, t.TopologyKey, domain))
		case weight != 0:
		case !ok:
			v.exclude("pod affinity requires the node label %s", t.TopologyKey)
		case counts[domain] == 0 && !first:
			v.exclude("pod affinity requires a pod with %s in %s=%s", t.Selector, t.TopologyKey, domain)
		}
	}
}

func (s scheduler) spreadRule(r SpreadRule) rule {
	domains := maps.Clone(s.domains(r.TopologyKey))
	maps.DeleteFunc(domains, func(node, _ string) bool { return !s.spreadsOver(table.At(s.view.t.nodes, node), r) })
	matches := func(pod podMeta) bool { return pod.Namespace == s.meta.Namespace && r.Selector.matches(pod.Labels) }
	counts := s.countPods(domains, matches)
	fewest, most, own := table.Len(s.view.t.pods), 0, 0
	for _, domain := range domains {
		fewest, most = min(fewest, counts[domain]), max(most, counts[domain])
	}
	if len(counts) < max(1, int(r.MinDomains)) {
		fewest = 0
	}
	if matches(s.meta) {
		own = 1
	}
	return func(n Node, v *verdict) {
		domain, ok := n.Labels()[r.TopologyKey]
		switch skew := counts[domain] - fewest; {
		case !ok && r.Preferred:
			v.prefer(-penalty*(most-fewest+1), "topology spread prefers the node label "+r.TopologyKey)
		case !ok:
			v.exclude("topology spread requires the node label %s", r.TopologyKey)
		case r.Preferred:
			v.prefer(-penalty*skew, fmt.Sprintf("topology spread: %s=%s has %s with %s", r.TopologyKey, domain, count(counts[domain], "pod"), r.Selector))
		case skew+own > int(r.MaxSkew):
			v.exclude("topology spread: %s=%s would have a skew of %d, and maxSkew is %d", r.TopologyKey, domain, skew+own, r.MaxSkew)
		}
	}
}

// spreadsOver reports whether a node and its pods count for a spread rule.
func (s scheduler) spreadsOver(n Node, r SpreadRule) bool {
	for _, other := range s.Needs.placement().Spread {
		if _, ok := n.Labels()[other.TopologyKey]; !ok && !other.Preferred {
			return false
		}
	}
	checks := []filter{sameKind}
	if !r.IgnoreAffinity {
		checks = append(checks, selected)
	}
	if r.HonorTaints {
		checks = append(checks, tolerated, uncordoned, ready)
	}
	return !slices.ContainsFunc(checks, func(f filter) bool { return len(f(s, n, Allocation{})) > 0 })
}
