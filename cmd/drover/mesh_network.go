package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// networkSettings is the output of mesh network.
type networkSettings struct {
	ServiceCIDR      string   `json:"service_cidr"`
	LoadBalancerPool []string `json:"load_balancer_pool"`
	Egress           bool     `json:"egress"`
	NoMasquerade     []string `json:"no_masquerade"`
	NodeCIDR         string   `json:"node_cidr,omitempty"`
}

func (c *cli) meshNetwork() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "network",
		Short: "Show or change the settings for Services and egress",
		Long: `Shows the mesh's network settings. Each flag changes one setting on all nodes, and the others keep their values.
A list replaces the old one, and "" empties it. All ranges are IPv4. A change is refused if ranges overlap, or if a Service
would lose its address. It needs feature level 5.`,
		Example: "  drover mesh network\n  drover mesh network --load-balancer-pool 192.0.2.16/28\n  drover mesh network --egress=false",
		Args:    noArgs,
	}
	flags := cmd.Flags()
	cidr := flags.String("service-cidr", "", "`CIDR` that cluster IPs come from")
	pool := flags.StringSlice("load-balancer-pool", nil, "`CIDRs` for LoadBalancer Services")
	egress := flags.Bool("egress", false, "masquerade what pods send out of the mesh")
	exempt := flags.StringSlice("no-masquerade", nil, "destination `CIDRs` that see a pod's own address")
	nodes := flags.String("node-cidr", "", "`CIDR` for nodes behind NAT, before the first one joins")
	cmd.RunE = c.query(func(ctx context.Context, client *api.Client, _ []string) (err error) {
		s := &droverv1.NetworkSettings{}
		if flags.Changed("service-cidr") {
			s.ServiceCidr = cidr
		}
		if flags.Changed("load-balancer-pool") {
			s.LoadBalancerPool = &droverv1.PrefixList{Prefixes: *pool}
		}
		if flags.Changed("egress") {
			s.Egress = egress
		}
		if flags.Changed("no-masquerade") {
			s.NoMasquerade = &droverv1.PrefixList{Prefixes: *exempt}
		}
		if flags.Changed("node-cidr") {
			s.NodeCidr = nodes
		}
		if proto.Size(s) == 0 {
			s, err = client.GetNetwork(ctx)
		} else {
			s, err = client.UpdateNetwork(ctx, s)
		}
		if err != nil {
			return err
		}
		out := networkSettings{
			ServiceCIDR: s.GetServiceCidr(), LoadBalancerPool: append([]string{}, s.GetLoadBalancerPool().GetPrefixes()...),
			Egress: s.GetEgress(), NoMasquerade: append([]string{}, s.GetNoMasquerade().GetPrefixes()...), NodeCIDR: s.GetNodeCidr(),
		}
		return c.print(out, out.write)
	})
	return cmd
}

func (n networkSettings) write(w io.Writer) error {
	list := func(items ...string) string { return ui.Printable(cmp.Or(strings.Join(items, ", "), "none"), ' ') }
	egress := "off"
	if n.Egress {
		egress = "on"
	}
	_, err := fmt.Fprintf(w, "Service CIDR:        %s\nLoad balancer pool:  %s\nEgress:              %s\nNo masquerade:       %s\n",
		list(n.ServiceCIDR), list(n.LoadBalancerPool...), egress, list(n.NoMasquerade...))
	if err == nil && n.NodeCIDR != "" {
		_, err = fmt.Fprintf(w, "Node CIDR:           %s\n", list(n.NodeCIDR))
	}
	return err
}
