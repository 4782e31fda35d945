package main

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/lab"
)

// labKubernetes holds the flags of drover lab up that concern Kubernetes.
type labKubernetes struct {
	enabled            bool
	clusters, podCIDRs []string
	options            kubelab.Options
}

func (k *labKubernetes) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.BoolVar(&k.enabled, "kubernetes", false, "run Kubernetes clusters in the sites, and install drover on them unless --bare is set")
	f.StringArrayVar(&k.clusters, "cluster", nil, "a cluster and its nodes, as `NAME=SITE[,SITE...]`; other sites are plain hosts (default east=ams,nyc and west=fra)")
	f.StringArrayVar(&k.podCIDRs, "cluster-cidr", nil, "pod network of a cluster, as `NAME=CIDR` (default 10.244.0.0/16, 10.245.0.0/16, ...)")
	f.StringVar(&k.options.Containerd, "containerd", "2", "`version` of containerd on the nodes: 2 or 1.7")
	f.StringVar(&k.options.ProxyMode, "proxy-mode", "nftables", "`mode` of kube-proxy: nftables or iptables")
	f.StringVar(&k.options.CNI, "cni", "ptp", "pod `network` of the clusters: ptp, or flannel for a bridge and flanneld")
	f.BoolVar(&k.options.OneNetwork, "one-network", false, "give all clusters the pod network 10.244.0.0/16, and their movable pods 10.246.0.0/16, 10.247.0.0/16, ...")
}

// parse checks the flags and completes the options.
func (k *labKubernetes) parse(cmd *cobra.Command, sites lab.Options) error {
	if !k.enabled {
		for _, name := range []string{"cluster", "cluster-cidr", "containerd", "proxy-mode", "cni", "one-network"} {
			if cmd.Flags().Changed(name) {
				return fmt.Errorf("--%s needs --kubernetes", name)
			}
		}
		return nil
	}
	for _, name := range []string{"overlay", "pod-cidr6", "nat"} {
		if cmd.Flags().Changed(name) {
			return fmt.Errorf("--%s can't be combined with --kubernetes", name)
		}
	}
	k.options.Lab = sites
	for _, text := range k.clusters {
		name, nodes, ok := strings.Cut(text, "=")
		if !ok {
			return fmt.Errorf("--cluster %q: want NAME=SITE[,SITE...], such as east=ams,nyc", text)
		}
		k.options.Clusters = append(k.options.Clusters, kubelab.Cluster{Name: name, Nodes: strings.Split(nodes, ",")})
	}
	if k.clusters == nil {
		k.options.Clusters = kubelab.DefaultClusters(sites.Sites)
	}
	for _, text := range k.podCIDRs {
		name, network, _ := strings.Cut(text, "=")
		i := slices.IndexFunc(k.options.Clusters, func(c kubelab.Cluster) bool { return c.Name == name })
		prefix, err := netip.ParsePrefix(network)
		if i < 0 || err != nil {
			return fmt.Errorf("--cluster-cidr %q: want the name of a cluster and a network, such as %s=10.250.0.0/16", text, k.options.Clusters[0].Name)
		}
		k.options.Clusters[i].PodCIDR = prefix
	}
	return k.options.Validate()
}

// labStatus is the state of a lab, with its clusters if it has any.
type labStatus struct {
	lab.Status
	Clusters []kubelab.Cluster `json:"clusters,omitempty"`
}

// withClusters adds the clusters of those labs that have any.
func withClusters(labs []lab.Status) []labStatus {
	all := make([]labStatus, len(labs))
	for i, status := range labs {
		all[i].Status = status
		if l, err := kubelab.Open(status.Name); err == nil {
			all[i].Clusters = l.Clusters()
		}
	}
	return all
}

func printClusters(w io.Writer, clusters []kubelab.Cluster) error {
	if len(clusters) == 0 {
		return nil
	}
	t := newSheet(clusters)
	t.column("CLUSTER", func(c kubelab.Cluster) string { return c.Name })
	t.column("NODES", func(c kubelab.Cluster) string { return strings.Join(c.Nodes, ",") })
	t.column("POD NETWORK", func(c kubelab.Cluster) string { return c.PodCIDR.String() })
	err := ui.Table(w, t.headings, t.rows)
	fmt.Fprintln(w)
	return err
}

func (k *labKubernetes) up(ctx context.Context, cmd *cobra.Command) error {
	l, err := kubelab.Up(ctx, k.options, func(line string) { fmt.Fprintln(cmd.ErrOrStderr(), line) })
	if err != nil && ctx.Err() != nil {
		return errInterrupted
	}
	if err != nil {
		return err
	}
	if ui.Structured(outputOf(cmd)) {
		return ui.Encode(cmd.OutOrStdout(), outputOf(cmd), labStatus{l.Status(ctx), l.Clusters()})
	}
	name := ""
	if l.Name() != "lab" {
		name = " --name " + l.Name()
	}
	first := l.Clusters()[0]
	fmt.Fprintf(cmd.OutOrStdout(), `Try:
  drover lab kubectl%[1]s %[2]s -- get pods --all-namespaces
  drover lab exec%[1]s %[3]s -- systemctl restart kubelet
  drover lab down%[1]s
`, name, first.Name, first.Nodes[0])
	return nil
}

// newLabAdmin returns the command that runs kubectl or helm.
func newLabAdmin(flags *labFlags, program, example string) *cobra.Command {
	return &cobra.Command{
		Use:   program + " CLUSTER -- [ARG...]",
		Short: "Run " + program + " as the administrator of a cluster of the lab",
		Long: "Runs " + program + ` on the outside host "client" of a lab that was started with --kubernetes. The kubeconfig has a
context for each cluster, and CLUSTER is the current one.`,
		Example: example,
		Args:    argCount(1, unlimited),
		RunE: func(_ *cobra.Command, args []string) error {
			l, err := kubelab.Open(flags.name)
			if err == nil {
				_, err = l.Cluster(args[0])
			}
			if err != nil {
				return labFailure(err)
			}
			code, err := l.Run(lab.ClientSite, l.AdminCommand(args[0], append([]string{program}, args[1:]...)...))
			if err != nil {
				return err
			}
			os.Exit(code)
			return nil
		},
	}
}
