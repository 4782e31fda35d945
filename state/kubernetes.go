package state

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/drover-mesh/drover/state/internal/table"
)

// Limits on the size of the Kubernetes records, which the log has to store.
const (
	maxPrefixes     = 64
	maxAPIEndpoints = 16
	maxClusters     = 64
)

// A KubernetesNode describes a node of a Kubernetes cluster. Such a node runs only the kubelet's pods. All addresses are IPv4.
type KubernetesNode struct {
	// Cluster is the cluster's name in the mesh, and ClusterUID the UID of its namespace kube-system.
	Cluster    string `json:"cluster,omitempty"`
	ClusterUID string `json:"clusterUID,omitempty"`
	// Name is the name of the Node object.
	Name string `json:"name,omitempty"`
	// ClusterCIDRs are the networks from which the cluster gives addresses to pods that can move.
	ClusterCIDRs []netip.Prefix `json:"clusterCIDRs,omitempty"`
	// PodCIDRs are this node's part of them. It is empty if the cluster's CNI doesn't divide them by node.
	PodCIDRs []netip.Prefix `json:"podCIDRs,omitempty"`
	// SharedCIDR, if set, is the network of the cluster's other pods, which other clusters may have too. ClusterCIDRs and PodCIDRs
	// then have one network each, and a node has the same part of both.
	SharedCIDR netip.Prefix `json:"sharedCIDR,omitzero"`
	// APIService is where the cluster's pods find its API server, and APIEndpoints is where that Service leads.
	APIService   netip.AddrPort   `json:"apiService,omitzero"`
	APIEndpoints []netip.AddrPort `json:"apiEndpoints,omitempty"`
}

// A KubernetesPod describes a pod that a kubelet runs. Its present cluster is that of its node.
type KubernetesPod struct {
	// Namespace and Name identify its present Pod object. A move can change the name.
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Clusters are those in which it has run. The first is its home, from which it has its address.
	Clusters []string `json:"clusters"`
	// Unready means that the Pod object is not Ready, so the Services of its former clusters must not use it.
	Unready bool `json:"unready,omitempty"`
}

// Home returns the cluster in which the pod started.
func (k KubernetesPod) Home() string { return k.Clusters[0] }

func (k KubernetesPod) refusal() string {
	if len(k.Clusters) == 0 || len(k.Clusters) > maxClusters {
		return fmt.Sprintf("it has run in %d clusters: want 1 to %d", len(k.Clusters), maxClusters)
	}
	for _, name := range slices.Concat([]string{k.Namespace, k.Name}, k.Clusters) {
		if reason := checkName("name", name); reason != "" {
			return reason
		}
	}
	return ""
}

// JoinCluster marks a registered node as a node of a Kubernetes cluster. It is refused if the cluster's pod networks overlap those
// of another cluster or of the mesh, because a moved pod keeps its address. It is idempotent.
type JoinCluster struct {
	Node       string         `json:"node"`
	Kubernetes KubernetesNode `json:"kubernetes"`
}

// Kind implements [Command].
func (JoinCluster) Kind() Kind { return KindJoinCluster }

func (c JoinCluster) requires() (FeatureLevel, string) {
	if c.Kubernetes.SharedCIDR != (netip.Prefix{}) {
		return LevelSharedNetworks, "cluster.movableCIDR"
	}
	return LevelKubernetes, "a Kubernetes node"
}

func (c JoinCluster) apply(m *Machine) Result {
	n, ok := table.Get(m.t.nodes, c.Node)
	if !ok {
		return refused("%s", unknownNode(c.Node))
	}
	if r := m.View().AdmitsCluster(c.Node, c.Kubernetes); !r.OK {
		return r
	}
	if n.Kubernetes == nil && len(m.View().PodsAt(c.Node)) > 0 {
		return refused("node %s runs pods of its own, so it can't also be a Kubernetes node", c.Node).withHint("drover node drain " + c.Node)
	}
	n.Kubernetes = &c.Kubernetes
	m.putNode(n)
	return Result{OK: true}
}

// AdmitsCluster reports whether [JoinCluster] would accept a description of the node.
func (v View) AdmitsCluster(node string, k KubernetesNode) Result {
	if reason := k.refusal(); reason != "" {
		return refused("node %s: %s", node, reason)
	}
	if v.t.level >= LevelSharedNetworks || k.SharedCIDR.IsValid() {
		if r := v.admitShared(node, k); !r.OK {
			return r
		}
	}
	const fix = "a moved pod keeps its address, so each cluster needs a pod network of its own"
	if a, b, ok := overlap(k.ClusterCIDRs, []netip.Prefix{v.t.podCIDR}); ok {
		return refused("the pod network %s of cluster %s overlaps the mesh's own pod network %s", a, k.Cluster, b).withHint(fix)
	}
	for name, n := range table.All(v.t.nodes) {
		other := n.Kubernetes
		switch {
		case other == nil || name == node:
		case other.Cluster == k.Cluster && other.ClusterUID != k.ClusterUID:
			return refused("the mesh has another cluster named %s, with the node %s", k.Cluster, name).withHint("give this cluster another name")
		case other.Cluster != k.Cluster:
			if a, b, ok := overlap(k.ClusterCIDRs, other.ClusterCIDRs); ok {
				return refused("the pod network %s of cluster %s overlaps %s of cluster %s", a, k.Cluster, b, other.Cluster).withHint(fix)
			}
		}
	}
	return v.admitAddresses(Node{Name: node, Kubernetes: &k})
}

func (k KubernetesNode) refusal() string {
	for _, field := range [][2]string{{"name of its cluster", k.Cluster}, {"UID of its cluster", k.ClusterUID}, {"name of its Node object", k.Name}} {
		if reason := checkName(field[0], field[1]); reason != "" {
			return reason
		}
	}
	if len(k.ClusterCIDRs) == 0 || len(k.ClusterCIDRs) > maxPrefixes || len(k.PodCIDRs) > maxPrefixes || len(k.APIEndpoints) > maxAPIEndpoints {
		return fmt.Sprintf("want 1 to %d pod networks, and at most %d API servers", maxPrefixes, maxAPIEndpoints)
	}
	for _, p := range slices.Concat(k.ClusterCIDRs, k.PodCIDRs) {
		if !p.IsValid() || !p.Addr().Is4() || p != p.Masked() {
			return fmt.Sprintf("its pod network %s is not an IPv4 network", p)
		}
	}
	for _, p := range k.PodCIDRs {
		if !slices.ContainsFunc(k.ClusterCIDRs, func(all netip.Prefix) bool { return all.Bits() <= p.Bits() && all.Contains(p.Addr()) }) {
			return fmt.Sprintf("its pod network %s is outside the pod networks %v of its cluster", p, k.ClusterCIDRs)
		}
	}
	return k.sharedRefusal()
}

func overlap(these, those []netip.Prefix) (a, b netip.Prefix, found bool) {
	for _, a := range these {
		for _, b := range those {
			if a.Overlaps(b) {
				return a, b, true
			}
		}
	}
	return a, b, false
}

// AdoptPod adds a running pod of a kubelet to the mesh, at epoch 1 and with the address that it has. That happens before its first
// move. It is idempotent for the same name and UID.
type AdoptPod struct {
	Name string `json:"name"`
	UID  string `json:"uid"`
	// Manifest is the part of the Pod object that other nodes need. It holds no secrets.
	Manifest json.RawMessage `json:"manifest"`
	// Containers have no layers: the kubelet pulls the images.
	Containers []Container   `json:"containers"`
	Addr       netip.Addr    `json:"addr"`
	Node       string        `json:"node"`
	Created    time.Time     `json:"created"`
	Kubernetes KubernetesPod `json:"kubernetes"`
}

// Kind implements [Command].
func (AdoptPod) Kind() Kind { return KindAdoptPod }

func (AdoptPod) requires() (FeatureLevel, string) { return LevelKubernetes, "moving a Kubernetes pod" }

func (c AdoptPod) apply(m *Machine) Result {
	if reason := c.refusal(m); reason != "" {
		return refused("pod %.253s: %s", c.Name, reason)
	}
	if pod, ok := table.Get(m.t.pods, c.Name); ok {
		if pod.UID == c.UID {
			return m.succeed(c.Name, "")
		}
		return m.refuse(c.Name, "", "there is a pod %s already, at %s", c.Name, pod.Node)
	}
	if pod, ok := m.View().PodByUID(c.UID); ok {
		return m.refuse(pod.Name, "", "pod %s has the UID %s already", pod.Name, c.UID)
	}
	if other, ok := table.Get(m.t.podByAddr, addrKey(c.Addr)); ok {
		return refused("pod %s has the address %s, which pod %s is using", c.Name, c.Addr, other)
	}
	manifest, err := compactObject(c.Manifest)
	if err != nil {
		return refused("the manifest of pod %s is not a JSON object: %v", c.Name, err)
	}
	containers, err := compactContainers(c.Containers)
	if err != nil {
		return refused("pod %s: %v", c.Name, err)
	}
	m.putPod(Pod{
		Name: c.Name, UID: c.UID, Manifest: manifest, Containers: containers, Addr: c.Addr, Node: c.Node, Epoch: 1,
		Created: canonicalTime(c.Created), Kubernetes: &c.Kubernetes,
	})
	return m.succeed(c.Name, "")
}

func (c AdoptPod) refusal(m *Machine) string {
	names := []string{c.Name, c.UID}
	for _, container := range c.Containers {
		names = append(names, container.Name)
	}
	for _, name := range names {
		if reason := checkName("name", name); reason != "" {
			return reason
		}
	}
	k := table.At(m.t.nodes, c.Node).Kubernetes
	switch {
	case k == nil:
		return fmt.Sprintf("%.253s is not a Kubernetes node of the mesh", c.Node)
	case len(c.Containers) == 0 || len(c.Containers) > maxContainers:
		return fmt.Sprintf("it has %d containers: want 1 to %d", len(c.Containers), maxContainers)
	case !slices.ContainsFunc(k.ClusterCIDRs, func(p netip.Prefix) bool { return p.Contains(c.Addr) }):
		return fmt.Sprintf("its address %s is outside the pod networks %v of cluster %s", c.Addr, k.ClusterCIDRs, k.Cluster)
	case m.View().isShared(c.Addr):
		return fmt.Sprintf("its address %s is in a network that clusters may share", c.Addr)
	case !encodable(c.Created):
		return "its time of creation is not within the years 0 to 9999"
	}
	return c.Kubernetes.refusal()
}

// DescribePod updates what the mesh knows of a kubelet's pod. Only the owner at that epoch may.
type DescribePod struct {
	UID        string        `json:"uid"`
	Epoch      uint64        `json:"epoch"`
	Kubernetes KubernetesPod `json:"kubernetes"`
}

// Kind implements [Command].
func (DescribePod) Kind() Kind { return KindDescribePod }

func (DescribePod) requires() (FeatureLevel, string) {
	return LevelKubernetes, "moving a Kubernetes pod"
}

func (c DescribePod) apply(m *Machine) Result {
	pod, ok := m.View().PodByUID(c.UID)
	if !ok || pod.Kubernetes == nil {
		return refused("there is no Kubernetes pod with the UID %.64q", c.UID)
	}
	if pod.Epoch != c.Epoch {
		return m.refuse(pod.Name, "", "pod %s is at %s in epoch %d, not %d", pod.Name, pod.Node, pod.Epoch, c.Epoch)
	}
	if reason := c.Kubernetes.refusal(); reason != "" {
		return m.refuse(pod.Name, "", "pod %s: %s", pod.Name, reason)
	}
	if c.Kubernetes.Namespace != pod.Kubernetes.Namespace || c.Kubernetes.Home() != pod.Kubernetes.Home() {
		return m.refuse(pod.Name, "", "pod %s can't change its namespace or its home cluster", pod.Name)
	}
	pod.Kubernetes = &c.Kubernetes
	m.putPod(pod)
	return m.succeed(pod.Name, "")
}

// wrongKind returns why a node can't run a pod of that kind, or "".
func (n Node) wrongKind(kubeletPod bool) string {
	switch {
	case kubeletPod && n.Kubernetes == nil:
		return "it is not a Kubernetes node"
	case !kubeletPod && n.Kubernetes != nil:
		return "it is a Kubernetes node, which runs only the kubelet's pods"
	}
	return ""
}
