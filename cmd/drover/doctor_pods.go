package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/doctor"
	"github.com/drover-mesh/drover/internal/ping"
	"github.com/drover-mesh/drover/state"
)

const (
	// pingedPerNode allows for pods that ignore pings.
	pingedPerNode = 3
	maxPinged     = 300
	pingTimeout   = 3 * time.Second
)

// pingPods sends packets to pods on other nodes, which tests the routes and firewalls of both hosts. It needs a running agent.
func pingPods(ctx context.Context, socket string) []doctor.Finding {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second+pingTimeout)
	defer cancel()
	client := api.NewClient(socket)
	defer client.Close()
	status, err := client.GetStatus(ctx)
	if err != nil {
		return nil
	}
	f := doctor.Finding{Check: "pod traffic", Level: doctor.OK, Why: "host ports, Services and moves need packets to pass between this node and the pods of others"}
	nodeOf, err := podsToPing(ctx, client, status)
	var silent []netip.Addr
	if err == nil {
		silent, err = ping.Silent(ctx, slices.Collect(maps.Keys(nodeOf)), pingTimeout)
	}
	reached, failed := map[string]bool{}, map[string]netip.Addr{}
	for addr, node := range nodeOf {
		reached[node] = reached[node] || !slices.Contains(silent, addr)
	}
	for _, addr := range silent {
		if !reached[nodeOf[addr]] {
			failed[nodeOf[addr]] = addr
		}
	}
	switch nodes := slices.Sorted(maps.Keys(failed)); {
	case err != nil:
		f.Found = "not tested: " + err.Error()
	case len(nodeOf) == 0:
		f.Found = "not tested: no other node runs a pod outside the namespaces with a NetworkPolicy"
	case len(nodes) > 0:
		f.Level, f.Found = doctor.Warn, "no pod on "+strings.Join(nodes, ", ")+" answers a ping"
		f.Cure = fmt.Sprintf("ip route get %s # it must lead to drover-vx; then run drover doctor on %s, and see docs/network/network.md#firewalls", failed[nodes[0]], nodes[0])
	case len(reached) == 1:
		f.Found = "a pod on " + slices.Collect(maps.Keys(reached))[0] + " answers a ping"
	default:
		f.Found = fmt.Sprintf("pods on %d nodes answer a ping", len(reached))
	}
	return []doctor.Finding{f}
}

// podsToPing returns the addresses of pods that must answer, with their nodes.
func podsToPing(ctx context.Context, client *api.Client, status api.Status) (map[netip.Addr]string, error) {
	pods, err := client.ListPods(ctx, false)
	if err != nil {
		return nil, err
	}
	policies, err := client.ListObjects(ctx, &droverv1.ListObjectsRequest{Filter: &droverv1.ObjectRef{Kind: string(state.ObjectNetworkPolicy)}})
	if err != nil {
		return nil, err
	}
	network, _ := netip.ParsePrefix(status.PodCIDR) // without one, there are no pods
	nodeOf, count := map[netip.Addr]string{}, map[string]int{}
	for _, p := range pods {
		addr, _ := netip.ParseAddr(p.Address)
		filtered := slices.ContainsFunc(policies.GetObjects(), func(o *droverv1.StoredObject) bool {
			return cmp.Or(o.GetObject().GetNamespace(), "default") == cmp.Or(p.Namespace, "default")
		})
		if p.Node != status.Node && p.Phase == api.PodRunning && network.Contains(addr) && !filtered && count[p.Node] < pingedPerNode && len(nodeOf) < maxPinged {
			nodeOf[addr] = p.Node
			count[p.Node]++
		}
	}
	return nodeOf, nil
}
