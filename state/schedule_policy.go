package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// unmeasuredPenalty outweighs a pod's preferences.
const unmeasuredPenalty = 1000 * penalty

// Tied reports whether one of two pods must be near the other, by a latency bound, by required affinity or by a shared volume.
func (v View) Tied(a, b Pod) bool {
	return v.follows(a, b) || v.follows(b, a) || a.Node == b.Node && slices.ContainsFunc(a.Needs.Volumes, b.uses) && !v.Idle(a) && !v.Idle(b)
}

func (v View) follows(a, b Pod) bool {
	from, to := table.At(v.t.podMeta, a.Name), table.At(v.t.podMeta, b.Name)
	return slices.ContainsFunc(from.policy.MaxLatency, func(bound LatencyBound) bool { return bound.joins(from, to) }) ||
		slices.ContainsFunc(a.Needs.placement().Pods, func(t PodTerm) bool { return !t.Anti && t.Weight == 0 && t.matches(to) })
}

// joins reports whether a bound of one pod names the other.
func (b LatencyBound) joins(from, to podMeta) bool {
	return b.Pod != "" && from.Namespace == to.Namespace && (b.Pod == to.name || QualifiedName(to.Namespace, b.Pod) == to.name)
}

// PolicyViolations returns why sites and latency bounds forbid a node to a pod, which need not be in the view. planned is as in
// [Request].
func (v View) PolicyViolations(pod Pod, node string, m Measurements, planned map[string]string) []string {
	s := scheduler{Request: Request{Pod: &pod, Measured: m, Planned: planned}, view: v, meta: pod.meta()}
	return judge(table.At(v.t.nodes, node), s.policyRules()).against
}

// policyRules returns the rules for the pod's sites and latency bounds. A caller without round-trip times gets no check of the bounds.
func (s scheduler) policyRules() []rule {
	rules := []rule{s.meta.allowedSites}
	if s.Measured.RTT == nil {
		return rules
	}
	rules = append(rules, s.siteBounds()...)
	s.eachBoundPod(func(other Pod, limit time.Duration) {
		anchor := table.At(s.view.t.nodes, s.destination(other))
		if slices.Contains(s.lost, anchor.Name) { // or two pods that were lost together could never fail over
			return
		}
		near, down := s.within(limit, "pod "+other.Name, []Node{anchor}), len(ready(s, anchor, Allocation{})) > 0
		rules = append(rules, func(n Node, v *verdict) {
			if _, known := s.Measured.between(n, anchor); known || !down {
				near(n, v)
			}
		})
	})
	return rules
}

func (s scheduler) siteBounds() (rules []rule) {
	for _, b := range s.meta.policy.MaxLatency {
		if b.Site != "" && s.Measured.RTT != nil {
			rules = append(rules, s.within(b.Max, "site "+b.Site, s.view.NodesAt(b.Site)))
		}
	}
	return rules
}

func (m podMeta) allowedSites(n Node, v *verdict) {
	if m.invalid != "" {
		v.exclude("%s", m.invalid)
	}
	if sites := m.policy.Sites; len(sites) > 0 && !slices.Contains(sites, n.Site) {
		v.exclude("it is at site %s, and %s allows only %s", n.Site, AnnotationSites, strings.Join(sites, ", "))
	}
}

// eachBoundPod visits the pods to which the pod has a latency bound, and those that have one to it.
func (s scheduler) eachBoundPod(visit func(other Pod, limit time.Duration)) {
	bind := func(from, to podMeta, name string) {
		for _, b := range from.policy.MaxLatency {
			if !b.joins(from, to) || s.Recovery && from.kubelet && !to.kubelet { // a cluster's users have no say in a host's failovers
				continue
			}
			if other := table.At(s.view.t.pods, name); other.UID != s.uid() && !other.Deleting {
				visit(other, b.Max)
			}
		}
	}
	if s.meta.policy.bindsPods() {
		for name, meta := range table.All(s.view.t.podMeta) {
			bind(s.meta, meta, name)
		}
	}
	for name := range table.All(s.view.t.bounded) {
		bind(table.At(s.view.t.podMeta, name), s.meta, name)
	}
}

// destination returns a pod's node after the open and planned moves.
func (s scheduler) destination(pod Pod) string {
	return cmp.Or(s.Planned[pod.UID], table.At(s.view.t.migrations, pod.Migration).Target, pod.Node)
}

// within returns a rule that excludes a node unless one of the anchors is known to be near enough.
func (s scheduler) within(limit time.Duration, what string, anchors []Node) rule {
	return func(n Node, v *verdict) {
		var rtts []time.Duration
		for _, anchor := range anchors {
			if rtt, known := s.Measured.between(n, anchor); known {
				rtts = append(rtts, rtt)
			}
		}
		switch {
		case len(rtts) == 0 && s.Recovery:
			v.prefer(-unmeasuredPenalty, "its round trip to "+what+" is unknown")
		case len(rtts) == 0:
			v.unmeasured++
			v.exclude("its round trip to %s is unknown, and %s allows %s", what, AnnotationMaxLatency, limit)
		case slices.Min(rtts) > limit:
			v.exclude("its round trip to %s is %s, and %s allows %s", what, slices.Min(rtts).Round(10*time.Microsecond), AnnotationMaxLatency, limit)
		}
	}
}

// between returns the round-trip time between two nodes. Within a site it is 0 until it is measured.
func (m Measurements) between(a, b Node) (rtt time.Duration, known bool) {
	if a.Name != b.Name && m.RTT != nil {
		if rtt, known := m.RTT(a.Name, b.Name); known && rtt >= 0 {
			return rtt, true
		}
	}
	return 0, a.Site == b.Site
}
