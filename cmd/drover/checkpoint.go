package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) checkpointCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "checkpoint",
		Short: "Save the state of a running pod, and restore it later",
		Long: `A checkpoint holds a pod's memory and files at one moment. The pod keeps running after it is taken. The checkpoint
stays on the node that took it until you remove it.`,
	}
	cmd.AddCommand(c.checkpointCreate(), c.checkpointList(), c.checkpointRestore(), c.checkpointRemove(), c.checkpointExport(), c.checkpointImport())
	return cmd
}

func (c *cli) checkpointCreate() *cobra.Command {
	var name string
	cmd := &cobra.Command{
		Use: "create POD", Short: "Take a checkpoint of a pod, which keeps running",
		Example: "  drover checkpoint create redis\n  drover checkpoint create redis --name before-upgrade",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			var result api.Checkpoint
			err := c.waiting(func() string { return "taking a checkpoint of " + args[0] }, func() (err error) {
				result, err = client.CreateCheckpoint(ctx, args[0], name)
				return err
			})
			if err != nil {
				return err
			}
			return c.print(result, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s is on %s, %s; %s was paused for %s\n", result.Name, result.Node, units.Size(result.Size), result.Pod, pauseOf(result))
				(&ui.Screen{Out: w}).Warnings(result.Warnings)
				return err
			})
		}),
	}
	cmd.Flags().StringVar(&name, "name", "", "checkpoint `name` (default: the pod's name and the time)")
	c.addSelection(cmd)
	return cmd
}

func pauseOf(c api.Checkpoint) time.Duration {
	return time.Duration(c.PausedMS * float64(time.Millisecond)).Round(time.Millisecond)
}

func (c *cli) checkpointList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls", Short: "List checkpoints", Example: "  drover checkpoint ls", Args: noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			all, silent, err := client.SurveyCheckpoints(ctx)
			if err != nil {
				return err
			}
			all = slices.DeleteFunc(all, func(one api.Checkpoint) bool {
				return c.namespace != "" && resource.NamespaceIn(one.Pod) != c.namespace
			})
			return c.print(map[string]any{"checkpoints": all, "silent": silent}, func(w io.Writer) error {
				c.warnOfSilentNodes("checkpoints", silent)
				var rows [][]string
				for _, one := range all {
					rows = append(rows, []string{one.Name, one.Pod, one.Node, ui.Age(c.now(), one.Taken), units.Size(one.Size), pauseOf(one).String()})
				}
				return ui.Table(w, []string{"NAME", "POD", "NODE", "AGE", "SIZE", "PAUSED"}, rows)
			})
		}),
	}
	c.addNamespaceFilter(cmd)
	return cmd
}

func (c *cli) checkpointRestore() *cobra.Command {
	var node string
	cmd := &cobra.Command{
		Use: "restore CHECKPOINT", Short: "Roll a pod back to a checkpoint",
		Long: `Rolls a pod's memory, files and named volumes back to a checkpoint. Later changes are lost. If the pod no longer
exists, it is created again.

The pod keeps its address, but its TCP connections are closed: clients must reconnect.`,
		Example: "  drover checkpoint restore before-upgrade\n  drover checkpoint restore before-upgrade --to fra",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			var pod api.Pod
			err := c.waiting(func() string { return "restoring " + args[0] }, func() (err error) {
				pod, err = client.RestoreCheckpoint(ctx, args[0], node)
				return err
			})
			if err != nil {
				return err
			}
			return c.print(pod, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s runs on %s with the %s, as it was at %s\n", pod.Name, pod.Node, addressPhrase(pod), c.when(pod.Origin.Taken))
				if why := pod.Origin.Restarted; why != "" {
					(&ui.Screen{Out: w}).Warnings(api.Warnings("it has restarted on those files, without its memory, because " + why))
				}
				if pod.Reason != "" {
					c.warnf("%s", pod.Reason)
				}
				return err
			})
		}),
	}
	cmd.Flags().StringVar(&node, "to", "", "`node` to run the pod on (default: the node that has the checkpoint)")
	return cmd
}

func (c *cli) checkpointRemove() *cobra.Command {
	return &cobra.Command{
		Use: "rm CHECKPOINT...", Short: "Remove checkpoints", Example: "  drover checkpoint rm before-upgrade", Args: argCount(1, unlimited),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			for _, name := range args {
				if err := client.RemoveCheckpoint(ctx, name); err != nil {
					return err
				}
			}
			return c.print(map[string]any{"removed": args}, func(w io.Writer) error {
				for _, name := range args {
					fmt.Fprintf(w, "checkpoint %s is removed\n", name)
				}
				return nil
			})
		}),
	}
}

func (c *cli) checkpointExport() *cobra.Command {
	var path string
	cmd := &cobra.Command{
		Use: "export CHECKPOINT -o FILE", Short: "Write a checkpoint to a file",
		Long: `Writes a checkpoint to a zstd-compressed archive in the format of Podman, CRI-O and containerd. checkpointctl can
inspect it. The file contains all of the pod's memory, including secrets.`,
		Example: "  drover checkpoint export before-upgrade -o redis.tar.zst\n  checkpointctl show redis.tar.zst",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			// Write to a temporary name, so that a failed export does not replace an existing file.
			f, err := os.OpenFile(path+".part", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
			if err != nil {
				return inputError("exporting checkpoint "+args[0], err)
			}
			defer func() { _ = os.Remove(path + ".part") }() // it exists only after a failure
			err = c.waiting(func() string { return "exporting " + args[0] }, func() error { return client.ExportCheckpoint(ctx, args[0], f) })
			if closed := f.Close(); err == nil {
				err = closed
			}
			if err == nil {
				err = os.Rename(path+".part", path)
			}
			if err != nil {
				return err
			}
			info, err := os.Stat(path)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(c.out, "wrote %s (%s)\n", path, units.Size(info.Size()))
			return err
		}),
	}
	cmd.Flags().StringVarP(&path, "output", "o", "", "`file` to write")
	_ = cmd.MarkFlagRequired("output") // fails only if the flag is undefined
	return cmd
}

func (c *cli) checkpointImport() *cobra.Command {
	var name, node string
	cmd := &cobra.Command{
		Use: "import FILE|-", Short: "Import a checkpoint that drover exported",
		Long: `Imports a file written by drover checkpoint export, in this mesh or another one. "-" reads standard input. Every
file in the archive is verified.

Import only checkpoints that you trust: restoring one runs its programs as root.`,
		Example: "  drover checkpoint import redis.tar.zst\n  drover checkpoint import redis.tar.zst --name copy --node fra",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			in := c.in
			if args[0] != "-" {
				f, err := os.Open(args[0])
				if err != nil {
					return inputError("importing a checkpoint", err)
				}
				defer f.Close()
				in = f
			}
			var result api.Checkpoint
			err := c.waiting(func() string { return "importing " + args[0] }, func() (err error) {
				result, err = client.ImportCheckpoint(ctx, name, node, in)
				return err
			})
			if err != nil {
				return err
			}
			return c.print(result, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s is on %s, %s: pod %s as it was at %s\n", result.Name, result.Node, units.Size(result.Size), result.Pod, c.when(result.Taken))
				return err
			})
		}),
	}
	cmd.Flags().StringVar(&name, "name", "", "checkpoint `name` (default: its original name)")
	cmd.Flags().StringVar(&node, "node", "", "`node` to store it on (default: this node)")
	return cmd
}
