package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func (c *cli) meshToken() *cobra.Command {
	cmd := &cobra.Command{Use: "token", Short: "Manage join tokens"}
	cmd.AddCommand(c.tokenCreate(), c.tokenList(), c.tokenRevoke())
	return cmd
}

// newToken is the output of drover mesh token create.
type newToken struct {
	ID      string    `json:"id"`
	Token   string    `json:"token"`
	Address string    `json:"address"`
	Command string    `json:"command"` // to run on the new host
	Server  bool      `json:"server"`
	Node    string    `json:"node"`
	Uses    int       `json:"uses"`
	Expires time.Time `json:"expires"`
}

func (c *cli) tokenCreate() *cobra.Command {
	var o api.TokenOptions
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a join token and print the join command",
		Long: `Creates a token and prints the command that joins a host with it. The token is a secret: anyone who has it can add
a node until it expires or is used up. The mesh stores only its hash, so it cannot be shown again.

A server stores the Raft log, votes, and gets the CA key so that it can admit hosts. A plain node does everything
else that a server does.`,
		Example: `  drover mesh token create
  drover mesh token create --server --node fra --expires 10m
  drover mesh token create --uses 20 --expires 24h`,
		Args: noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			result, err := client.CreateToken(ctx, o)
			if err != nil {
				return err
			}
			t := newToken{
				ID: result.ID, Token: result.Secret, Address: result.Address, Server: result.Server, Node: result.Node, Uses: result.Uses, Expires: result.Expires,
				// echo is a shell builtin, so the token never appears in a process's arguments, which every user can read.
				Command: "echo " + result.Secret + " | drover mesh join " + result.Address + " --token-file -",
			}
			if t.Node != "" {
				t.Command += " --node " + t.Node
			}
			return c.print(t, t.write)
		}),
	}
	cmd.Flags().BoolVar(&o.Server, "server", false, "admit servers instead of plain nodes")
	cmd.Flags().StringVar(&o.Node, "node", "", "admit only a node of this `name`")
	cmd.Flags().IntVar(&o.Uses, "uses", 1, "`number` of hosts that may join")
	cmd.Flags().DurationVar(&o.Lifetime, "expires", time.Hour, "lifetime, from 1m to 720h")
	return cmd
}

func (t newToken) write(w io.Writer) error {
	_, err := fmt.Fprintf(w, "Token %s admits %s until %s. On the new host:\n\n  %s\n", t.ID, admits(t.Server, t.Node, t.Uses), t.Expires.UTC().Format(time.DateTime+" MST"), t.Command)
	return err
}

// admits describes the nodes that a token admits.
func admits(server bool, node string, uses int) string {
	kind := "plain node"
	if server {
		kind = "server"
	}
	switch {
	case node != "":
		return "the " + kind + " " + node
	case uses == 1:
		return "one " + kind
	}
	return fmt.Sprintf("%d %ss", uses, kind)
}

func (c *cli) tokenList() *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Short:   "List tokens, without their secrets",
		Example: "  drover mesh token ls",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			tokens, err := client.ListTokens(ctx)
			if err != nil {
				return err
			}
			return c.print(map[string]any{"tokens": tokens}, func(w io.Writer) error { return c.tokenTable(w, tokens) })
		}),
	}
}

func (c *cli) tokenTable(w io.Writer, tokens []api.Token) error {
	headings := []string{"ID", "ROLE", "NODE", "USES LEFT", "STATE", "AGE", "EXPIRES", "USED BY"}
	if c.wide() {
		headings = append(headings, "REASON")
	}
	var rows [][]string
	for _, t := range tokens {
		role := "plain"
		if t.Server {
			role = "server"
		}
		row := []string{
			t.ID, role, t.Node, fmt.Sprintf("%d of %d", t.UsesLeft, t.Uses), string(t.State), ui.Age(c.now(), t.Created),
			t.Expires.UTC().Format(time.RFC3339), strings.Join(t.UsedBy, ", "),
		}
		if c.wide() {
			row = append(row, t.Reason)
		}
		rows = append(rows, row)
	}
	return ui.Table(w, headings, rows)
}

func (c *cli) tokenRevoke() *cobra.Command {
	return &cobra.Command{
		Use:     "revoke ID",
		Short:   "Revoke a token; nodes that joined with it stay",
		Example: "  drover mesh token revoke k3v7qd2a",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			token, err := client.RevokeToken(ctx, args[0])
			if err != nil {
				return err
			}
			return c.print(token, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "Token %s is revoked.\n", token.ID)
				return err
			})
		}),
	}
}
