package member

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// description is what the API server says about the node.
type description struct {
	Kubernetes state.KubernetesNode `json:"kubernetes"`
	Addr       netip.Addr           `json:"addr"`
}

// refreshTimeout is how long a restarted agent waits for the API server. A frozen pod may be waiting for the agent.
const refreshTimeout = 2 * time.Second

// refreshed returns the node's description for a restart. If the API server does not answer, that is the saved one.
func (m *Member) refreshed(ctx context.Context, saved description) (description, error) {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	d, err := m.describe(ctx)
	var movable netip.Prefix // the saved description must not silently undo a change of that setting
	if k := saved.Kubernetes; k.SharedCIDR.IsValid() {
		movable = cmp.Or(k.ClusterCIDRs...)
	}
	if err != nil && movable == m.Settings.Cluster.MovableCIDR {
		m.Log.Warn("starting with the saved description of this node", "err", err)
		return saved, nil
	}
	return d, err
}

func (m *Member) describe(ctx context.Context) (description, error) {
	d := description{Kubernetes: state.KubernetesNode{Cluster: m.Settings.Cluster.Name, Name: m.Node, APIService: m.APIService}}
	k := &d.Kubernetes
	system, err := m.Client.CoreV1().Namespaces().Get(ctx, metav1.NamespaceSystem, metav1.GetOptions{})
	if err != nil {
		return d, fmt.Errorf("asking the API server: %w; if nodes reach it at another address, set cluster.apiServer", err)
	}
	k.ClusterUID = string(system.UID)
	node, err := m.Client.CoreV1().Nodes().Get(ctx, m.Node, metav1.GetOptions{})
	if err != nil {
		return d, err
	}
	k.PodCIDRs = ipv4Networks(node.Spec.PodCIDRs)
	for _, a := range node.Status.Addresses {
		if addr, err := netip.ParseAddr(a.Address); err == nil && addr.Is4() && a.Type == corev1.NodeInternalIP && !d.Addr.IsValid() {
			d.Addr = addr
		}
	}
	if !d.Addr.IsValid() {
		return d, errors.New("the Node has no IPv4 InternalIP, and drover needs one")
	}
	if k.ClusterCIDRs, err = m.clusterCIDRs(ctx); err != nil {
		return d, err
	}
	if err := m.useMovableCIDR(ctx, k); err != nil {
		return d, err
	}
	k.APIEndpoints, err = m.apiEndpoints(ctx)
	return d, err
}

// clusterCIDRs returns the cluster's pod networks. Only kubeadm records them: the podCIDRs of today's nodes don't tell which
// addresses later nodes will get.
func (m *Member) clusterCIDRs(ctx context.Context) ([]netip.Prefix, error) {
	if len(m.Settings.Cluster.PodCIDRs) > 0 {
		return m.Settings.Cluster.PodCIDRs, nil
	}
	kubeadm, err := m.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, "kubeadm-config", metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, err
	}
	if err == nil {
		if found := kubeadmPodCIDRs(kubeadm.Data["ClusterConfiguration"]); len(found) > 0 {
			return found, nil
		}
	}
	return nil, errors.New("the cluster's pod network is not known; set cluster.podCIDRs, for example to {10.244.0.0/16}")
}

func kubeadmPodCIDRs(config string) []netip.Prefix {
	var c struct {
		Networking struct {
			PodSubnet string `json:"podSubnet"`
		} `json:"networking"`
	}
	if yaml.Unmarshal([]byte(config), &c) != nil {
		return nil
	}
	return ipv4Networks(strings.Split(c.Networking.PodSubnet, ","))
}

func ipv4Networks(texts []string) (networks []netip.Prefix) {
	for _, text := range texts {
		if p, err := netip.ParsePrefix(strings.TrimSpace(text)); err == nil && p.Addr().Is4() {
			networks = append(networks, p.Masked())
		}
	}
	return networks
}

// maxAPIEndpoints is as many as the mesh stores.
const maxAPIEndpoints = 16

func (m *Member) apiEndpoints(ctx context.Context) (endpoints []netip.AddrPort, err error) {
	slice, err := m.Client.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
	if apierrors.IsNotFound(err) || err == nil && (len(slice.Ports) == 0 || slice.Ports[0].Port == nil) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, e := range slice.Endpoints {
		for _, text := range e.Addresses {
			if addr, err := netip.ParseAddr(text); err == nil && addr.Is4() {
				endpoints = append(endpoints, netip.AddrPortFrom(addr, uint16(*slice.Ports[0].Port)))
			}
		}
	}
	slices.SortFunc(endpoints, netip.AddrPort.Compare)
	return endpoints[:min(len(endpoints), maxAPIEndpoints)], nil
}

var notInLabel = regexp.MustCompile(`[^a-z0-9]+`)

// meshName returns a node's name in the mesh: CLUSTER-NODE. A hash is added if that is ambiguous or not a DNS label.
func meshName(cluster, node string) string {
	name := cluster + "-" + node
	if !strings.Contains(cluster, "-") && transport.CheckNode(name) == nil {
		return name
	}
	name = notInLabel.ReplaceAllString(name, "-")
	sum := sha256.Sum256([]byte(cluster + "/" + node))
	return strings.TrimLeft(fmt.Sprintf("%.54s-%x", name, sum[:4]), "-")
}
