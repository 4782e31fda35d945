package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/internal/backup"
)

// backupResult is the output of drover mesh backup.
type backupResult struct {
	File  string `json:"file"`
	Nodes int    `json:"nodes"`
	Pods  int    `json:"pods"`
	// Stale means that the server had no leader, so its state may be old.
	Stale bool `json:"stale"`
}

func (c *cli) meshBackup() *cobra.Command {
	var config, passphraseFile string
	var recipients []string
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Write the mesh's state and keys to an encrypted file",
		Long: `Run it as root on a server. The file has the CA key, so whoever can decrypt it controls the mesh. It has no
images or volumes. To make backups on a schedule, set backup.dir in agent.yaml.`,
		Example: `  drover mesh backup prod.age --passphrase-file /root/passphrase`,
		Args:    argCount(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.checkOutput(); err != nil {
				return err
			}
			r, err := c.backUp(cmd.Context(), args[0], config, passphraseFile, recipients)
			if err != nil {
				return err
			}
			return c.print(r, func(w io.Writer) error {
				if r.Stale {
					fmt.Fprintln(w, "Warning: this server has no leader, so its state may be old.")
				}
				_, err := fmt.Fprintf(w, "Wrote %s (nodes: %d, pods: %d). Copy it off this host.\n", r.File, r.Nodes, r.Pods)
				return err
			})
		},
	}
	cmd.Flags().StringVar(&config, "config", unitConfig, "agent configuration `file`")
	cmd.Flags().StringVar(&passphraseFile, "passphrase-file", "", "`file` with the passphrase")
	cmd.Flags().StringSliceVar(&recipients, "recipient", nil, "age public `key`; repeatable (default: backup.recipients)")
	return cmd
}

func (c *cli) backUp(ctx context.Context, file, config, passphraseFile string, recipients []string) (r backupResult, err error) {
	const what = "backing up the mesh"
	if passphraseFile != "" && len(recipients) > 0 {
		return r, api.Errorf(api.InvalidArgument, what, "pass either --passphrase-file or --recipient")
	}
	settings, err := configs.Load(config)
	if err != nil {
		return r, err
	}
	if len(recipients) == 0 {
		recipients = settings.Backup.Recipients
	}
	to, err := backup.Recipients(passphraseFile, recipients)
	if err != nil {
		return r, api.Errorf(api.InvalidArgument, what, "%w", err)
	}
	client := api.NewClient(settings.Socket)
	defer client.Close()
	last, err := client.GetLastState(ctx)
	if err != nil {
		return r, err
	}
	a, err := backup.Take(settings, last, c.now())
	if err == nil {
		err = a.Save(file, to...)
	}
	if err != nil {
		return r, api.Errorf(api.FailedPrecondition, what, "%w", err)
	}
	return backupResult{File: file, Nodes: len(a.View.Nodes()), Pods: len(a.View.Pods()), Stale: last.GetLeader() == ""}, nil
}
