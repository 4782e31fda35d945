package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/internal/kube/install/admin"
)

// installation finds drover in the cluster: in the namespace of --namespace if that is given, and otherwise in any.
func (c *cli) installation(ctx context.Context, namespace string) (*admin.Installation, error) {
	connection, err := c.restConfig()
	if err != nil {
		return nil, err
	}
	in, err := admin.Find(ctx, connection, namespace)
	if err == nil && !ui.Structured(c.output) {
		in.Progress = func(text string) { fmt.Fprintln(c.err, ui.Printable(text, ' ')) }
	}
	return in, err
}

func namespaceFlag(cmd *cobra.Command) string { return cmd.Flag("namespace").Value.String() }

func (c *cli) joinCommand() *cobra.Command {
	var meshContext, meshKubeconfig, address, tokenFile string
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "join --mesh-context CONTEXT | --address HOST[:PORT] --token-file FILE",
		Short: "Join this cluster to a mesh",
		Long: `Joins this cluster to a mesh, and waits until its nodes are ready. drover must be installed in it, without mesh.create.

Name a cluster that is in the mesh already, or give a token from "drover mesh token create". One token is enough for
the whole cluster, also for nodes that are added later.`,
		Example: `  kubectl drover join --context west --mesh-context east
  kubectl drover join --address 192.0.2.10:7400 --token-file token.txt`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			in, err := c.installation(ctx, namespaceFlag(cmd))
			if err != nil {
				return err
			}
			var invitation install.Invitation
			if tokenFile != "" {
				invitation, err = c.invitationFromToken(ctx, address, tokenFile)
			} else {
				if meshKubeconfig == "" {
					meshKubeconfig = cmd.Flag("kubeconfig").Value.String()
				}
				invitation, err = c.invitationFromCluster(ctx, meshKubeconfig, meshContext)
			}
			if err != nil {
				return err
			}
			nodes, err := in.Join(ctx, invitation)
			if err != nil {
				return err
			}
			result := struct {
				Cluster string       `json:"cluster"`
				Nodes   []admin.Node `json:"nodes"`
			}{in.Settings.Cluster.Name, nodes}
			return c.print(result, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "Cluster %s is in the mesh, with %s.\n", result.Cluster, ui.Count(len(nodes), "node"))
				return err
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&meshContext, "mesh-context", "", "kubeconfig `context` of a cluster that is in the mesh")
	flags.StringVar(&meshKubeconfig, "mesh-kubeconfig", "", "kubeconfig `file` of that cluster, if it is another file")
	flags.StringVar(&address, "address", "", "`HOST[:PORT]` of a node of the mesh")
	flags.StringVar(&tokenFile, "token-file", "", "`file` that holds the token; - reads stdin")
	flags.DurationVar(&timeout, "timeout", 5*time.Minute, "how long to wait for the nodes")
	cmd.MarkFlagsOneRequired("mesh-context", "mesh-kubeconfig", "token-file")
	cmd.MarkFlagsRequiredTogether("address", "token-file")
	cmd.MarkFlagsMutuallyExclusive("mesh-context", "token-file")
	cmd.MarkFlagsMutuallyExclusive("mesh-kubeconfig", "token-file")
	return cmd
}

func (c *cli) invitationFromCluster(ctx context.Context, kubeconfig, name string) (install.Invitation, error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = kubeconfig
	other := &cli{err: c.err, output: c.output}
	other.kubeconfig = clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &clientcmd.ConfigOverrides{CurrentContext: name})
	in, err := other.installation(ctx, "")
	if err != nil {
		e := *api.AsError(err)
		e.What = "asking the mesh's cluster for a token"
		return install.Invitation{}, &e
	}
	return in.Invite(ctx)
}

const (
	defaultMeshPort = "7400"
	maxTokenLine    = 4096 // bytes
)

func (c *cli) invitationFromToken(ctx context.Context, address, file string) (install.Invitation, error) {
	fail := func(format string, args ...any) (install.Invitation, error) {
		return install.Invitation{}, api.Errorf(api.InvalidArgument, "joining a mesh", format, args...)
	}
	in := c.in
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return fail("reading the token: %w", err)
		}
		defer f.Close()
		in = f
	}
	line, err := bufio.NewReader(io.LimitReader(in, maxTokenLine)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fail("reading the token: %w", err)
	}
	host, portText, err := net.SplitHostPort(address)
	if err != nil {
		host, portText = address, defaultMeshPort
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil || port == 0 {
		return fail("--address: %q is not a port number", portText)
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip4", host)
	if err != nil {
		return fail("--address: %w", err)
	}
	return install.Invitation{Token: strings.TrimSpace(line), Addresses: []netip.AddrPort{netip.AddrPortFrom(ips[0].Unmap(), uint16(port))}}, nil
}
