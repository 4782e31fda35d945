package member

import (
	"context"
	"fmt"
	"net/netip"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/internal/netmap"
	"github.com/drover-mesh/drover/state"
)

// useMovableCIDR makes a node's movable pods take their addresses from that network, if the cluster has one.
func (m *Member) useMovableCIDR(ctx context.Context, k *state.KubernetesNode) error {
	cluster := m.Settings.Cluster
	cluster.PodCIDRs = k.ClusterCIDRs
	own, movable := k.ClusterCIDRs[0], cluster.MovableCIDR
	if err := cluster.CheckMovableCIDR(); err != nil || !movable.IsValid() {
		return err
	}
	services, err := m.serviceNetworks(ctx)
	if err != nil {
		return fmt.Errorf("reading the cluster's Service networks: %w", err)
	}
	for _, network := range services {
		if network.Overlaps(movable) {
			return fmt.Errorf("cluster.movableCIDR %s overlaps %s, which Services use; choose an unused network", movable, network)
		}
	}
	if len(k.PodCIDRs) != 1 || !own.Contains(k.PodCIDRs[0].Addr()) {
		return fmt.Errorf("the Node has no podCIDR in %s, which cluster.movableCIDR needs; check cluster.podCIDRs, and the controller manager's --allocate-node-cidrs", own)
	}
	k.SharedCIDR, k.ClusterCIDRs, k.PodCIDRs = own, []netip.Prefix{movable}, []netip.Prefix{netmap.Subnet(k.PodCIDRs[0], movable)}
	return nil
}

// serviceNetworks returns what is known of them. Before Kubernetes 1.33 that is only the address of the API server.
func (m *Member) serviceNetworks(ctx context.Context) (all []netip.Prefix, err error) {
	list, err := m.Client.NetworkingV1().ServiceCIDRs().List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return []netip.Prefix{netip.PrefixFrom(m.APIService.Addr(), 32)}, nil
	} else if err != nil {
		return nil, err
	}
	for _, item := range list.Items {
		all = append(all, ipv4Networks(item.Spec.CIDRs)...)
	}
	return all, nil
}
