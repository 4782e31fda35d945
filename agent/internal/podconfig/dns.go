package podconfig

import (
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/state"
)

// ClusterDomain is the DNS zone of Services and pods.
const ClusterDomain = "cluster.local"

// Nameservers returns the IPv4 and the IPv6 address of the mesh's resolver. They are the same on every node, because a moved
// process keeps its resolver settings. The second is not link-local, which would need a zone that many resolvers can't parse.
func Nameservers() [2]netip.Addr {
	return [2]netip.Addr{netip.MustParseAddr("169.254.1.53"), netip.MustParseAddr("fd64:726f:7665::53")}
}

// NameserverFor returns the resolver's address in the family of a pod's address.
func NameserverFor(pod netip.Addr) netip.Addr {
	if pod.Is6() {
		return Nameservers()[1]
	}
	return Nameservers()[0]
}

// Hostname returns the host name of a pod that sets none: its name, as one DNS label.
func Hostname(pod string) string {
	name := strings.ReplaceAll(pod, ".", "-")
	return strings.TrimRight(name[:min(len(name), 63)], "-")
}

// UsesClusterDNS reports whether a pod's containers start with the mesh's resolver. That is the default only for applied pods.
func UsesClusterDNS(level state.FeatureLevel, pod state.Pod) bool {
	if level < state.LevelNetwork || pod.Kubernetes != nil {
		return false
	}
	p, err := Decode(pod.Manifest)
	if err != nil {
		return false
	}
	policy := p.Spec.DNSPolicy
	return policy == corev1.DNSClusterFirst || policy == corev1.DNSClusterFirstWithHostNet || policy == "" && pod.Object.UID != ""
}
