package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

const strictEffects = `Root on the servers (%s) stays an admin. On the plain nodes (%s), this will stop working:
  - commands that change the mesh, such as run, apply, migrate, drain, checkpoint and token create
  - logs, exec and cp for the pods of other nodes
  - providing an image name to other nodes: load images on a server, or use a registry
  - changing the site or labels in agent.yaml, and adding capacity unless the node is cordoned
  - taking over the address of a node that is not cordoned
  - recreating a removed pod from a checkpoint
  - becoming a server: a new one must join with a token for servers
Use a server instead, or drover user create and --context. Pods keep running.
`

const openEffects = "Root on any node will control the whole mesh, with all pods and Secrets.\n"

// trustResult is the output of mesh trust.
type trustResult struct {
	Trust string `json:"trust"`
}

func (c *cli) meshTrust() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "trust [strict|open]",
		Short: "Show or change how far plain nodes are trusted",
		Long: `In an open mesh, root on any node is an admin. In a strict mesh, plain nodes may do only what their pods need.
Shows what will change, and asks first. It needs feature level 6.`,
		Example:   "  drover mesh trust\n  drover mesh trust strict --yes",
		Args:      argCount(0, 1),
		ValidArgs: []string{api.TrustStrict, api.TrustOpen},
	}
	yes := cmd.Flags().Bool("yes", false, "do not ask")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 && !slices.Contains(cmd.ValidArgs, args[0]) {
			return api.Errorf(api.InvalidArgument, "setting the mesh's trust", "%q is neither strict nor open", args[0])
		}
		var trust, effects string
		err := c.query(func(ctx context.Context, client *api.Client, _ []string) (err error) {
			trust, effects, err = readTrust(ctx, client)
			return err
		})(cmd, args)
		if err != nil {
			return err
		}
		if len(args) > 0 {
			if args[0] != trust {
				fmt.Fprint(cmd.ErrOrStderr(), effects)
				if !*yes && !confirmed(cmd) { // between the requests, so that their timeout does not hurry the reader
					return api.Errorf(api.FailedPrecondition, "making the mesh "+args[0], "not confirmed").WithCure("answer y, or add --yes")
				}
			}
			trust = args[0]
			set := func(ctx context.Context, client *api.Client, _ []string) error { return client.SetTrust(ctx, trust) }
			if err := c.query(set)(cmd, args); err != nil {
				return err
			}
		}
		return c.print(trustResult{Trust: trust}, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "The mesh is %s.\n", describeTrust(trust))
			return err
		})
	}
	return cmd
}

// readTrust returns the mesh's trust, and the effects of changing it.
func readTrust(ctx context.Context, client *api.Client) (trust, effects string, err error) {
	status, err := client.GetStatus(ctx)
	switch {
	case err != nil:
		return "", "", err
	case status.AppliedIndex == 0:
		return "", "", api.Errorf(api.Unavailable, "reading the mesh's trust", "this node has not received the mesh's state yet").WithCure("see drover status")
	case status.Trust == api.TrustStrict:
		return api.TrustStrict, openEffects, nil
	}
	nodes, err := client.ListNodes(ctx)
	var plain []string
	for _, n := range nodes {
		if !slices.Contains(status.Servers, n.Name) {
			plain = append(plain, n.Name)
		}
	}
	list := func(names []string) string { return ui.Printable(cmp.Or(strings.Join(names, ", "), "none yet"), ' ') }
	return api.TrustOpen, fmt.Sprintf(strictEffects, list(status.Servers), list(plain)), err
}

// confirmed asks whether to continue. The end of the input means no.
func confirmed(cmd *cobra.Command) bool {
	fmt.Fprint(cmd.ErrOrStderr(), "Continue? [y/N] ")
	answer := bufio.NewScanner(cmd.InOrStdin())
	return answer.Scan() && slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer.Text())))
}

func describeTrust(trust string) string {
	if trust == api.TrustStrict {
		return "strict: plain nodes may do only what their pods need"
	}
	return "open: root on any node is an admin; drover mesh trust strict is recommended"
}
