package state

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/state/internal/score"
	"github.com/drover-mesh/drover/state/internal/table"
)

// What the scheduler's operations count against maxWork.
const (
	lookupWork = 10
	nodeWork   = 100
	writeWork  = 2000
)

// scheduler returns one for a pod after the steps so far, with these moves planned.
func (m *rebalanceMesh) scheduler(i int, moves []score.Move) scheduler {
	pod := &m.pods[i]
	s := scheduler{
		Request: Request{Pod: pod, Needs: pod.held(), Ready: m.Ready, Measured: m.Measured},
		view:    m.draft.View(), meta: m.metas[i], from: m.nodes[m.nodeIndex[pod.Node]],
	}
	if !m.related(i) {
		return s
	}
	s.view, s.Planned = m.view(), map[string]string{}
	for _, move := range moves {
		s.Planned[m.pods[move.Pod].UID] = m.nodes[move.To].Name
	}
	r := m.relativesOf(i, s)
	s.view.t.podMeta, s.view.t.bounded, s.view.t.antiAffinity, s.knownDomains = r.podMeta, r.bounded, r.antiAffinity, m.domains
	scans := len(pod.Needs.placement().Spread) * nodeWork
	if slices.ContainsFunc(s.meta.policy.MaxLatency, func(b LatencyBound) bool { return b.Site != "" }) {
		scans += lookupWork
	}
	m.Spend((1+table.Len(r.podMeta))*nodeWork + scans*len(m.nodes))
	return s
}

// relativesOf returns the indexes that rules scan, cut down to the pods that matter to one pod. The search judges it many times.
func (m *rebalanceMesh) relativesOf(i int, s scheduler) *indexes {
	if m.relatives[i] != nil {
		return m.relatives[i]
	}
	r := &indexes{}
	add := func(other Pod) {
		m.Spend(nodeWork)
		table.Put(&r.podMeta, other.Name, table.At(s.view.t.podMeta, other.Name))
	}
	s.eachBoundPod(func(other Pod, _ time.Duration) {
		add(other)
		table.Put(&r.bounded, other.Name, struct{}{})
	})
	if p := s.Needs.placement(); len(p.Pods)+len(p.Spread) > 0 {
		m.Spend(len(m.pods) * lookupWork / 2)
		s.eachOther(p.concerns, add)
	}
	for _, w := range m.watchersOf(i) {
		add(m.pods[w])
		table.Put(&r.antiAffinity, m.pods[w].Name, m.pods[w].Needs.placement().Pods)
	}
	m.relatives[i] = r
	return r
}

// concerns reports whether an affinity or spread rule may match a pod.
func (p Placement) concerns(pod podMeta) bool {
	return slices.ContainsFunc(p.Pods, func(t PodTerm) bool { return t.matches(pod) }) ||
		slices.ContainsFunc(p.Spread, func(r SpreadRule) bool { return r.Selector.matches(pod.Labels) })
}

// related reports whether the places of other pods can matter to a pod's rules, or its place to theirs.
func (m *rebalanceMesh) related(i int) bool {
	p, meta := m.pods[i].Needs.placement(), &m.metas[i]
	return len(p.Pods)+len(p.Spread)+len(meta.policy.MaxLatency) > 0 || len(m.watchersOf(i)) > 0 || m.boundTo[meta.name] || len(m.company(i)) > 0
}

// company returns the pods that share volumes with a pod, and must move with it.
func (m *rebalanceMesh) company(i int) []Pod {
	if len(m.pods[i].Needs.Volumes) == 0 {
		return nil
	}
	pods, _ := m.draft.View().needsCompany(m.pods[i])
	return pods
}

// watchersOf returns the pods with an affinity or spread rule that matches a pod.
func (m *rebalanceMesh) watchersOf(i int) []int {
	found, cached := m.watched[i]
	if cached || len(m.watchers) == 0 {
		return found
	}
	m.Spend(len(m.watchers) * lookupWork / 2)
	for _, w := range m.watchers {
		if m.pods[w].Needs.placement().concerns(m.metas[i]) {
			found = append(found, w)
		}
	}
	m.watched[i] = found
	return found
}

// ties returns edges between pods that a latency bound, an affinity or a volume holds together.
func (m *rebalanceMesh) ties() (edges []score.Edge) {
	for i, pod := range m.pods {
		tied := 0
		tie := func(other Pod) {
			if j, ok := m.podIndex[other.Name]; ok && tied < MaxGroup {
				edges, tied = append(edges, score.Edge{A: i, B: j, Tied: true}), tied+1
			}
		}
		for _, other := range m.company(i) {
			tie(other)
		}
		if m.metas[i].policy.bindsPods() {
			m.scheduler(i, nil).eachBoundPod(func(other Pod, _ time.Duration) { tie(other) })
		}
		for _, t := range pod.Needs.placement().Pods {
			if !t.Anti && m.Spend(0) {
				for _, other := range m.scheduler(i, nil).partners(t) {
					tie(other)
				}
			}
		}
	}
	return edges
}

// partners returns the pods that satisfy an affinity term now, or else those that could.
func (s scheduler) partners(t PodTerm) []Pod {
	var all, near []Pod
	domains := s.domains(t.TopologyKey)
	s.eachOther(t.matches, func(other Pod) {
		if all = append(all, other); domains[other.Node] == domains[s.from.Name] {
			near = append(near, other)
		}
	})
	if len(near) > 0 {
		return near
	}
	return all
}

// Filter implements [score.Mesh]. It leaves capacity to the search, and to Accepts the rules that later moves of the step may satisfy.
func (m *rebalanceMesh) Filter(i int, earlier []score.Move) func(node int) bool {
	s, checks, apart := m.scheduler(i, earlier), filters(), m.keepsApart(i, earlier)
	rules := []rule{s.meta.allowedSites}
	if m.related(i) {
		rules = slices.Concat(rules, s.siteBounds(), s.antiAffinityRules())
	}
	return func(node int) bool {
		m.Spend(nodeWork)
		n := m.nodes[node]
		if site, limited := m.onlyTo[s.Pod.UID]; limited && site != n.Site || !apart(n) {
			return false
		}
		return len(judge(n, rules).against) == 0 && !slices.ContainsFunc(checks, func(f filter) bool { return len(f(s, n, Allocation{})) > 0 })
	}
}

// Accepts implements [score.Mesh].
func (m *rebalanceMesh) Accepts(step score.Step) (ok, retry bool) {
	for _, move := range step.Moves {
		if m.related(move.Pod) && len(judge(m.nodes[move.To], m.scheduler(move.Pod, step.Moves).policyRules()).against) > 0 {
			return false, m.tightBounds
		}
	}
	points, broken := m.judgeStep(step.Moves)
	return broken == "" && (points >= 0 || step.Reason == score.Rule), true
}

// judgeStep returns how a step changes the preferences of all pods, or a hard rule that it breaks. A pod that stays may go on breaking
// a rule that it breaks already.
func (m *rebalanceMesh) judgeStep(moves []score.Move) (points int, broken string) {
	var affected []int
	for _, move := range moves {
		affected = append(append(affected, move.Pod), m.watchersOf(move.Pod)...)
	}
	slices.Sort(affected)
	for _, i := range slices.Compact(affected) {
		if !m.Spend(nodeWork) {
			return 0, "too many rules of other pods depend on these pods to check them all"
		}
		node := m.nodeIndex[m.pods[i].Node]
		before := m.judgePod(i, node, nil)
		if j := slices.IndexFunc(moves, func(move score.Move) bool { return move.Pod == i }); j >= 0 {
			node, before.against = moves[j].To, nil
		}
		after := m.judgePod(i, node, moves)
		if fresh := slices.DeleteFunc(after.against, func(why string) bool { return slices.Contains(before.against, why) }); len(fresh) > 0 {
			return 0, fmt.Sprintf("pod %s would break a rule at %s: %s", m.pods[i].Name, m.nodes[node].Name, strings.Join(fresh, ", "))
		}
		points += after.points - before.points
	}
	return points, ""
}

func (m *rebalanceMesh) judgePod(i, node int, moves []score.Move) (v verdict) {
	if m.related(i) {
		return judge(m.nodes[node], m.scheduler(i, moves).placementRules())
	}
	m.scheduler(i, nil).nodePreferences(m.nodes[node], &v)
	return v
}

func (m *rebalanceMesh) judgePolicy(i int) (v verdict) {
	n, meta := m.nodes[m.nodeIndex[m.pods[i].Node]], &m.metas[i]
	if len(meta.policy.MaxLatency) > 0 || m.boundTo[meta.name] {
		return judge(n, m.scheduler(i, nil).policyRules())
	}
	meta.allowedSites(n, &v)
	return v
}

// Misplaced implements [score.Mesh]. A missing measurement is no reason to move.
func (m *rebalanceMesh) Misplaced(i int) bool {
	v := m.judgePolicy(i)
	return len(v.against) > v.unmeasured
}
