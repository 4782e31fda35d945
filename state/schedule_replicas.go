package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// The labels by which Kubernetes tells the pods of a Deployment's versions, and those of a StatefulSet.
const (
	labelTemplateHash = "pod-template-hash"
	labelMember       = "statefulset.kubernetes.io/pod-name"
)

// crowding counts the other replicas that a pod would have on a node and at its site.
type crowding struct{ node, site int }

func (c crowding) compare(other crowding) int { return cmp.Or(c.node-other.node, c.site-other.site) }

func (c crowding) String() string {
	return fmt.Sprintf("%s of its workload at the site, %d on the node", count(c.site, "other pod"), c.node)
}

// replicas is where the other pods of a workload are. Only those of the pod's version count, because an update is about to
// remove the rest.
type replicas struct {
	byNode, bySite map[string]int
	outgoing       map[string]bool // the nodes with a pod of another version
}

func (r replicas) at(n Node) crowding { return crowding{r.byNode[n.Name], r.bySite[n.Site]} }

// noteReplicas adds the pod's replicas to the nodes that fit. A pod that fits nowhere is tried often, and must not count them.
func (s scheduler) noteReplicas(fits []Fit) {
	if !slices.ContainsFunc(fits, func(f Fit) bool { return f.Fits }) {
		return
	}
	r := s.countReplicas(s.siblings())
	for i := range fits {
		if f := &fits[i]; f.Fits {
			f.succeeds = s.Pod == nil && r.outgoing[f.Node]
			if f.crowding = r.at(Node{Name: f.Node, Site: f.Site}); f.crowding.site > 0 {
				f.Reasons = append(f.Reasons, f.crowding.String())
			}
		}
	}
}

// siblings returns the other pods of the pod's Deployment or StatefulSet.
func (s scheduler) siblings() (pods []Pod) {
	if s.view.t.level < LevelWorkloads {
		return nil
	}
	if set := s.meta.replicaSet(); s.meta.kubelet && set != "" {
		s.eachOther(func(other podMeta) bool { return other.replicaSet() == set }, func(p Pod) { pods = append(pods, p) })
	}
	self, _ := s.view.Object(ObjectKey{Kind: ObjectPod, Namespace: s.meta.Namespace, Name: s.meta.name})
	if s.meta.kubelet || self.Owner.Kind != ObjectDeployment && self.Owner.Kind != ObjectStatefulSet {
		return pods
	}
	for _, o := range s.view.ObjectsOwnedBy(self.Owner) {
		if p, placed := s.view.Pod(o.QualifiedName()); placed && o.UID != self.UID {
			pods = append(pods, p)
		}
	}
	return pods
}

// replicaSet identifies the workload of a kubelet's pod, or is "".
func (m podMeta) replicaSet() string {
	if i := strings.LastIndexByte(m.Labels[labelMember], '-'); i > 0 {
		return m.Namespace + " set " + m.Labels[labelMember][:i]
	}
	if hash := m.Labels[labelTemplateHash]; hash != "" {
		return m.Namespace + " hash " + hash
	}
	return ""
}

// countReplicas counts the siblings as they will be after the open and planned moves.
func (s scheduler) countReplicas(siblings []Pod) (r replicas) {
	if len(siblings) == 0 {
		return r
	}
	r = replicas{byNode: map[string]int{}, bySite: map[string]int{}, outgoing: map[string]bool{}}
	for _, p := range siblings {
		switch n, _ := s.view.Node(s.destination(p)); {
		case s.view.PodLabels(p.Name)[labelTemplateHash] != s.meta.Labels[labelTemplateHash]:
			r.outgoing[n.Name] = true
		case len(ready(s, n, Allocation{})) == 0:
			r.byNode[n.Name]++
			r.bySite[n.Site]++
		}
	}
	return r
}

// ordersReplicas reports whether a pod's own rules say how close to its replicas it should be.
func (p Placement) ordersReplicas(pod podMeta) bool {
	return len(p.Spread) > 0 || slices.ContainsFunc(p.Pods, func(t PodTerm) bool { return !t.Anti && t.matches(pod) })
}
