package state

import "github.com/drover-mesh/drover/state/internal/score"

// keepsApart returns a test for the nodes at which a pod is no closer to its replicas than it is now, after the other moves. A pod
// that has to leave may come as close as the scheduler would bring it.
func (m *rebalanceMesh) keepsApart(i int, others []score.Move) func(Node) bool {
	pod := &m.pods[i]
	if pod.Object.UID == "" && m.metas[i].replicaSet() == "" || pod.Needs.placement().ordersReplicas(m.metas[i]) {
		return func(Node) bool { return true }
	}
	r := Request{Pod: pod, Ready: m.Ready, Measured: m.Measured, Planned: map[string]string{}}
	s := newScheduler(m.view(), r)
	siblings := s.siblings()
	m.Spend(len(siblings) * nodeWork)
	limit := s.countReplicas(siblings).at(s.from)
	for _, move := range others {
		r.Planned[m.pods[move.Pod].UID] = m.nodes[move.To].Name
	}
	if len(siblings) > 0 && m.Misplaced(i) {
		m.Spend(len(m.nodes) * nodeWork)
		best := Schedule(s.view, r).Nodes[0].crowding
		limit = crowding{max(limit.node, best.node), max(limit.site, best.site)}
	}
	after := s.countReplicas(siblings)
	return func(n Node) bool { return after.at(n).node <= limit.node && after.at(n).site <= limit.site }
}
