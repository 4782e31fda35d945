package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) checkpointCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "checkpoint",
		Short: "Keep what a running pod is at a moment, and go back to it",
		Long: `A checkpoint is what a pod had in memory and in its files at one moment. The pod goes on after it. It is kept on the
node that made it, until you remove it.`,
	}
	cmd.AddCommand(c.checkpointCreate(), c.checkpointList(), c.checkpointRestore(), c.checkpointRemove(), c.checkpointExport(), c.checkpointImport())
	return cmd
}

func (c *cli) checkpointCreate() *cobra.Command {
	var name string
	cmd := &cobra.Command{
		Use: "create POD", Short: "Make a checkpoint of a pod, which goes on",
		Example: "  drover checkpoint create redis\n  drover checkpoint create redis --name before-upgrade",
		Args:    cobra.ExactArgs(1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			var made api.Checkpoint
			err := c.waiting(func() string { return "making a checkpoint of " + args[0] }, func() (err error) {
				made, err = client.CreateCheckpoint(ctx, args[0], name)
				return err
			})
			if err != nil {
				return err
			}
			return c.print(made, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s is on %s, %s; %s stood still for %s\n", made.Name, made.Node, units.Size(made.Size), made.Pod, stoodStill(made))
				return err
			})
		}),
	}
	cmd.Flags().StringVar(&name, "name", "", "`name` of the checkpoint (default: the pod's, and the time)")
	return cmd
}

func stoodStill(c api.Checkpoint) time.Duration {
	return time.Duration(c.PausedMS * float64(time.Millisecond)).Round(time.Millisecond)
}

func (c *cli) checkpointList() *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List the checkpoints of the mesh", Example: "  drover checkpoint ls", Args: cobra.NoArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			all, err := client.ListCheckpoints(ctx, false)
			if err != nil {
				return err
			}
			return c.print(map[string]any{"checkpoints": all}, func(w io.Writer) error {
				var rows [][]string
				for _, one := range all {
					rows = append(rows, []string{one.Name, one.Pod, one.Node, ui.Age(c.now(), one.Taken), units.Size(one.Size), stoodStill(one).String()})
				}
				return ui.Table(w, []string{"NAME", "POD", "NODE", "AGE", "SIZE", "PAUSED"}, rows)
			})
		}),
	}
}

func (c *cli) checkpointRestore() *cobra.Command {
	var node string
	cmd := &cobra.Command{
		Use: "restore CHECKPOINT", Short: "Replace a pod by what it was at a checkpoint",
		Long: `Replaces a pod by what it was at a checkpoint, in memory and in its files, its named volumes too, or makes it if it is gone. What it
did since is lost. It runs on the node that keeps the checkpoint, or on the one that you name, with its address. Its TCP
connections are closed: who was connected connects anew.`,
		Example: "  drover checkpoint restore before-upgrade\n  drover checkpoint restore before-upgrade --to fra",
		Args:    cobra.ExactArgs(1),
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
				_, err := fmt.Fprintf(w, "%s runs on %s with the %s, as it was at %s\n", pod.Name, pod.Node, addressed(pod), c.when(pod.Origin.Taken))
				return err
			})
		}),
	}
	cmd.Flags().StringVar(&node, "to", "", "`node` to run it on (default: the one that keeps the checkpoint)")
	return cmd
}

func (c *cli) checkpointRemove() *cobra.Command {
	return &cobra.Command{
		Use: "rm CHECKPOINT...", Short: "Remove checkpoints", Example: "  drover checkpoint rm before-upgrade", Args: cobra.MinimumNArgs(1),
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
		Use: "export CHECKPOINT -o FILE", Short: "Write a checkpoint to a file, which checkpointctl reads too",
		Long: `Writes a checkpoint to a file, packed with zstd, in the form that Podman, CRI-O and containerd use: checkpointctl shows and inspects
it. The file has all that the pod had in memory, its secrets too.`,
		Example: "  drover checkpoint export before-upgrade -o redis.tar.zst\n  checkpointctl show redis.tar.zst",
		Args:    cobra.ExactArgs(1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			// Somebody else's file of that name stays what it was until all has come.
			f, err := os.OpenFile(path+".part", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
			if err != nil {
				return inputError("exporting checkpoint "+args[0], err)
			}
			defer func() { _ = os.Remove(path + ".part") }() // it is there only if something has failed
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
			_, err = fmt.Fprintf(c.out, "%s has %s\n", path, units.Size(info.Size()))
			return err
		}),
	}
	cmd.Flags().StringVarP(&path, "output", "o", "", "`file` to write")
	_ = cmd.MarkFlagRequired("output") // the flag is there
	return cmd
}

func (c *cli) checkpointImport() *cobra.Command {
	var name, node string
	cmd := &cobra.Command{
		Use: "import FILE|-", Short: "Take a checkpoint from a file that drover has exported",
		Long: `Takes a checkpoint from a file that drover checkpoint export has written, on this mesh or another; "-" is the standard input. Each of its
files is verified. Import only what you trust: a checkpoint is programs that are running, and restoring it runs them as root.`,
		Example: "  drover checkpoint import redis.tar.zst\n  drover checkpoint import redis.tar.zst --name copy --node fra",
		Args:    cobra.ExactArgs(1),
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
			var made api.Checkpoint
			err := c.waiting(func() string { return "importing " + args[0] }, func() (err error) {
				made, err = client.ImportCheckpoint(ctx, name, node, in)
				return err
			})
			if err != nil {
				return err
			}
			return c.print(made, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s is on %s, %s: pod %s as it was at %s\n", made.Name, made.Node, units.Size(made.Size), made.Pod, c.when(made.Taken))
				return err
			})
		}),
	}
	cmd.Flags().StringVar(&name, "name", "", "`name` for it (default: the one that it had)")
	cmd.Flags().StringVar(&node, "node", "", "`node` to keep it on (default: the asked one)")
	return cmd
}
