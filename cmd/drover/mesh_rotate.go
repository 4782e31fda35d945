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
	"github.com/drover-mesh/drover/state"
)

func (c *cli) meshRotateKeys() *cobra.Command {
	return &cobra.Command{
		Use:   "rotate-keys",
		Short: "Rotate the WireGuard keys of all nodes",
		Long: `Gives every node new WireGuard keys, in a mesh whose overlay is wireguard. No packet is lost: the old keys stay
valid until all nodes use the new ones. This takes a few seconds. If a node is unreachable, the command waits for it.`,
		Example: "  drover mesh rotate-keys",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			if err := client.RotateKeys(ctx); err != nil {
				return err
			}
			return c.print(map[string]bool{"rotated": true}, func(w io.Writer) error {
				_, err := fmt.Fprintln(w, "All nodes have new keys.")
				return err
			})
		}),
	}
}

func (c *cli) meshRotateCA() *cobra.Command {
	return c.meshRotate(state.KeyCA, "rotate-ca", "Replace the mesh's CA",
		`Replaces the CA and all certificates, then the keys for Secrets and gossip. Pods keep running and moving. All tokens
and users are revoked, so run it on a server. It waits for every node.`)
}

func (c *cli) meshRotateSecretsKey() *cobra.Command {
	return c.meshRotate(state.KeySecrets, "rotate-secrets-key", "Encrypt all Secrets with a new key",
		`Gives the servers a new key, and encrypts all Secrets with it. No pod restarts. It waits for every server.`)
}

func (c *cli) meshRotate(key state.KeyPurpose, name, short, long string) *cobra.Command {
	cmd := &cobra.Command{
		Use: name, Short: short, Example: "  drover mesh " + name, Args: noArgs,
		Long: long + "\nThe rotation continues if the command is interrupted. It needs feature level 6.",
	}
	watch := cmd.Flags().Bool("watch", false, "only wait for running rotations")
	cmd.RunE = c.query(func(ctx context.Context, client *api.Client, _ []string) error {
		outcome := "No rotation is running."
		if !*watch {
			if _, err := client.StartRotation(ctx, string(key)); err != nil {
				return err
			}
			outcome = "The rotation is complete. Make a new backup: older ones lack the new key."
		}
		if err := awaitRotations(ctx, client, cmd.ErrOrStderr()); err != nil {
			return err
		}
		return c.print(map[string]bool{"rotated": true}, func(w io.Writer) error {
			_, err := fmt.Fprintln(w, outcome)
			return err
		})
	})
	return cmd
}

// awaitRotations prints each change of the running rotations, until none is left.
func awaitRotations(ctx context.Context, client *api.Client, progress io.Writer) error {
	shown := map[string]string{}
	for {
		running, err := client.GetRotations(ctx)
		if err != nil || len(running) == 0 {
			return err
		}
		for _, r := range running {
			line := r.GetKey() + ": " + r.GetPhase()
			if nodes := r.GetWaitingFor(); len(nodes) > 0 {
				line += ", waiting for " + strings.Join(nodes, ", ")
			}
			if shown[r.GetKey()] != line {
				shown[r.GetKey()] = line
				_, _ = fmt.Fprintln(progress, ui.Printable(line, ' '))
			}
		}
		select {
		case <-time.After(time.Second / 2):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
