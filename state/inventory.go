package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/drover-mesh/drover/state/internal/table"
)

// MaxInventory is the most movable pods that count on one Kubernetes node.
const MaxInventory = 1024

// An Inventory is what a Kubernetes node reports for planning moves. It is never committed: the cluster owns these facts.
type Inventory struct {
	// Pods are the node's movable pods, with their Needs. One that has never moved is described as [AdoptPod] would add it.
	Pods []Pod `json:"pods,omitempty"`
	// Labels, Taints and Cordoned are those of the Node object.
	Labels   map[string]string `json:"labels,omitempty"`
	Taints   []Taint           `json:"taints,omitempty"`
	Cordoned bool              `json:"cordoned,omitempty"`
	// Capacity is what the node's other pods leave of its allocatable resources.
	Capacity Resources `json:"capacity"`
	// Accepts lists for each namespace the other clusters whose pods may move into it.
	Accepts map[string][]string `json:"accepts,omitempty"`
	// Missing is why the node has reported nothing, or "".
	Missing string `json:"-"`
}

// WithInventories returns a view for [Schedule] with the reports of Kubernetes nodes, by node. A node is believed only about itself
// and its own pods. Pods that the mesh has not adopted have epoch 0.
func (v View) WithInventories(all map[string]Inventory) View {
	m := v.draft()
	var listed []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		n, inventory := table.At(m.t.nodes, name), all[name]
		if n.Kubernetes == nil {
			continue
		}
		table.Put(&m.t.inventories, name, inventory)
		if inventory.Missing != "" {
			continue
		}
		table.Put(&m.t.nodes, name, inventory.describe(n))
		for _, reported := range inventory.Pods[:min(len(inventory.Pods), MaxInventory)] {
			if p, ok := m.believe(n, reported); ok {
				m.t, listed = m.View().WithPod(p).t, append(listed, p.Name)
			}
		}
	}
	for _, name := range listed {
		m.dropBlindAffinity(table.At(m.t.pods, name))
	}
	return m.View()
}

func (i Inventory) describe(n Node) Node {
	n.Set = map[string]string{}
	maps.Copy(n.Set, i.Labels)
	n.Set[LabelNodeName] = n.Kubernetes.Name
	n.Taints, n.Cordoned = i.Taints[:min(len(i.Taints), maxTaints)], n.Cordoned || i.Cordoned
	// A capacity of 0 would mean that there is no limit.
	n.Capacity = Resources{CPU: min(max(i.Capacity.CPU, 1), maxRequest), Memory: min(max(i.Capacity.Memory, 1), maxRequest)}
	return n
}

// believe returns a pod that a node has reported, unless the node could neither own nor adopt it.
func (m *Machine) believe(n Node, r Pod) (Pod, bool) {
	p, known := m.View().PodByUID(r.UID)
	if !known && r.Kubernetes != nil && strings.HasSuffix(r.Name, "."+r.Kubernetes.Namespace+"."+n.Kubernetes.Cluster) {
		k := KubernetesPod{Namespace: r.Kubernetes.Namespace, Name: r.Kubernetes.Name, Clusters: []string{n.Kubernetes.Cluster}}
		adopted, _ := m.View().Try(AdoptPod{
			Name: r.Name, UID: r.UID, Manifest: r.Manifest, Containers: r.Containers, Addr: r.Addr, Node: n.Name, Created: r.Created, Kubernetes: k,
		})
		p, known = adopted.PodByUID(r.UID)
		p.Epoch = 0
	}
	p.Manifest = r.Manifest // the committed one has the labels and annotations of the pod's first move
	p.Needs = Needs{CPU: r.Needs.CPU, Memory: r.Needs.Memory, Selector: r.Needs.Selector, Pinned: clip(r.Needs.Pinned, maxReason), Placement: r.Needs.Placement}
	if why := p.Needs.refusal(); why != "" {
		p.Needs = Needs{Pinned: why}
	}
	return p, known && p.Node == n.Name && p.Kubernetes != nil
}

// dropBlindAffinity leaves it to a move's preflight to check an affinity for pods that no inventory lists.
func (m *Machine) dropBlindAffinity(p Pod) {
	rules := p.Needs.placement()
	terms := slices.DeleteFunc(slices.Clone(rules.Pods), func(t PodTerm) bool {
		if t.Anti {
			return false
		}
		for name, meta := range table.All(m.t.podMeta) {
			if meta.kubelet && name != p.Name && t.matches(meta) {
				return false
			}
		}
		return true
	})
	if len(terms) < len(rules.Pods) {
		p.Needs.Placement = &Placement{Nodes: rules.Nodes, Pods: terms, Spread: rules.Spread, Tolerations: rules.Tolerations}
		m.t = m.View().WithPod(p).t
	}
}

// Unlisted returns why a view from [View.WithInventories] may lack pods of a node, or "".
func (v View) Unlisted(node string) string { return table.At(v.t.inventories, node).Missing }

// accepted excludes a node whose cluster would refuse the pod.
func accepted(s scheduler, n Node, _ Allocation) []string {
	inventory, asked := table.Get(s.view.t.inventories, n.Name)
	if !asked || s.Pod == nil || s.Pod.Kubernetes == nil {
		return nil
	}
	from, namespace := cmp.Or(s.from.Kubernetes, n.Kubernetes).Cluster, s.Pod.Kubernetes.Namespace
	switch {
	case inventory.Missing != "":
		return []string{"it has not listed its pods: " + inventory.Missing}
	case from != n.Kubernetes.Cluster && !slices.Contains(inventory.Accepts[namespace], from):
		return []string{fmt.Sprintf("namespace %s of cluster %s lacks the annotation drover.dev/accept-from=%s", namespace, n.Kubernetes.Cluster, from)}
	}
	return nil
}
