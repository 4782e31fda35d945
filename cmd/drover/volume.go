package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) volumeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "volume",
		Short: "Show and remove named volumes, and look after what nodes keep",
		Long: `A named volume is a directory that outlives the pods that use it. A pod asks for it by a persistentVolumeClaim in its
manifest; the first one that does makes it, on its node. It moves with its pod.`,
	}
	cmd.AddCommand(
		&cobra.Command{
			Use: "ls", Short: "List the named volumes of the mesh, and what nodes keep of pods that have left",
			Long: `Lists the named volumes, and below them the pods of which a node keeps the files for their return: then only what differs has to cross.
The files of all volumes of such a pod are among them.`,
			Example: "  drover volume ls\n  drover volume ls -o yaml", Args: cobra.NoArgs,
			RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
				volumes, err := client.ListVolumes(ctx)
				if err != nil {
					return err
				}
				kept, err := client.ListKept(ctx, false)
				if err != nil {
					return err
				}
				return c.print(map[string]any{"volumes": volumes, "kept": kept}, func(w io.Writer) error { return c.volumeTable(w, volumes, kept) })
			}),
		},
		&cobra.Command{
			Use: "get VOLUME", Short: "Show where a volume's files are, and how much that is",
			Long: `Shows where a volume's files are. A node that the volume has left with its pod keeps its files for a day, if the disk has room: when it
comes back, only what differs has to cross.`,
			Example: "  drover volume get data\n  drover volume get data -o json", Args: cobra.ExactArgs(1),
			RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
				v, err := client.GetVolume(ctx, args[0])
				if err != nil {
					return err
				}
				return c.print(v, func(w io.Writer) error { return c.describeVolume(w, v) })
			}),
		},
		&cobra.Command{
			Use: "rm VOLUME", Short: "Delete a volume that no pod uses, with its files", Example: "  drover volume rm data", Args: cobra.ExactArgs(1),
			RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
				if err := client.RemoveVolume(ctx, args[0]); err != nil {
					return err
				}
				return c.print(map[string]any{"name": args[0], "removed": true}, func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "volume %s is removed\n", args[0])
					return err
				})
			}),
		},
		c.volumeDF(),
		c.volumeScrub(),
	)
	return cmd
}

func (c *cli) volumeTable(w io.Writer, volumes []api.Volume, kept []api.KeptPod) error {
	var rows, left [][]string
	for _, v := range volumes {
		rows = append(rows, []string{v.Name, v.Node, v.Pod})
	}
	for _, k := range kept {
		left = append(left, []string{k.Pod, k.Node, units.Size(k.Bytes), ui.Age(c.now(), k.Since)})
	}
	err := ui.Table(w, []string{"NAME", "NODE", "POD"}, rows)
	if err != nil || len(left) == 0 {
		return err
	}
	fmt.Fprintln(w)
	return ui.Table(w, []string{"KEPT FOR", "NODE", "SIZE", "AGE"}, left)
}

func (c *cli) describeVolume(w io.Writer, v api.VolumeDetails) error {
	pairs := [][2]string{{"Name", v.Name}, {"Node", v.Node}, {"Pod", v.Pod}}
	for _, has := range v.Copies {
		text := fmt.Sprintf("%s in %s", units.Size(has.Bytes), ui.Count(int(has.Files), "file"))
		if has.KeptSince.IsZero() {
			pairs = append(pairs, [2]string{"Size", text})
		} else {
			pairs = append(pairs, [2]string{"Kept at " + has.Node, fmt.Sprintf("%s, since %s", text, c.when(has.KeptSince))})
		}
	}
	return ui.Fields(w, append(pairs, [2]string{"No answer", strings.Join(v.Silent, ", ")})...)
}
