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
		Short: "Manage named volumes and disk space",
		Long: `A named volume is a directory that outlives the pods that use it. A pod requests one with a persistentVolumeClaim in
its manifest. The first such pod creates the volume on its node. The volume moves with its pod.`,
	}
	cmd.AddCommand(
		&cobra.Command{
			Use: "ls", Short: "List named volumes, copies and cached pod files",
			Long: `Lists the named volumes. A second table lists the files that nodes have cached for pods that moved away, including
the files of their volumes. If such a pod returns, only the differences are sent.

A third lists copies, such as the files that a failover has left. Those stay until you recover or remove them.`,
			Example: "  drover volume ls\n  drover volume ls -o yaml", Args: noArgs,
			RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
				volumes, err := client.ListVolumes(ctx)
				if err != nil {
					return err
				}
				kept, silent, err := client.SurveyKept(ctx)
				if err != nil {
					return err
				}
				copies, err := client.ListCopies(ctx)
				if err != nil {
					return err
				}
				return c.print(map[string]any{"volumes": volumes, "kept": kept, "copies": copies, "silent": silent}, func(w io.Writer) error {
					c.warnOfSilentNodes("cached files", silent)
					if err := c.volumeTable(w, volumes, kept); err != nil || len(copies) == 0 {
						return err
					}
					fmt.Fprintln(w)
					return c.copyTable(w, copies)
				})
			}),
		},
		&cobra.Command{
			Use: "get VOLUME", Short: "Show a volume's location and size",
			Long: `Shows where a volume's files are. After a volume moves with its pod, the old node caches its files for a day, if it
has space. If the volume returns, only the differences are sent.`,
			Example: "  drover volume get data\n  drover volume get data -o json", Args: argCount(1, 1),
			RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
				v, err := client.GetVolume(ctx, args[0])
				if err != nil && api.AsError(err).Code == api.NotFound {
					if s, ok := findCopy(ctx, client, args[0]); ok {
						return c.print(s, func(w io.Writer) error { return c.copyTable(w, []api.SavedCopy{s}) })
					}
				}
				if err != nil {
					return err
				}
				return c.print(v, func(w io.Writer) error { return c.describeVolume(w, v) })
			}),
		},
		&cobra.Command{
			Use: "rm VOLUME", Short: "Delete an unused volume or a copy, with its files", Example: "  drover volume rm data", Args: argCount(1, 1),
			RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
				kind, err := removeVolumeOrCopy(ctx, client, args[0])
				if err != nil {
					return err
				}
				return c.print(map[string]any{"name": args[0], "removed": true}, func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "%s %s is removed\n", kind, args[0])
					return err
				})
			}),
		},
		c.volumeExport(),
		c.volumeImport(),
		c.volumeRecover(),
		c.volumeDF(),
		c.volumeScrub(),
	)
	return cmd
}

func (c *cli) volumeTable(w io.Writer, volumes []api.Volume, kept []api.KeptPod) error {
	var rows, left [][]string
	for _, v := range volumes {
		rows = append(rows, []string{v.Name, v.Node, podsOf(v)})
	}
	for _, k := range kept {
		left = append(left, []string{k.Pod, k.Node, units.Size(k.Bytes), ui.Age(c.now(), k.Since)})
	}
	err := ui.Table(w, []string{"NAME", "NODE", "POD"}, rows)
	if err != nil || len(left) == 0 {
		return err
	}
	fmt.Fprintln(w)
	return ui.Table(w, []string{"CACHED FOR", "NODE", "SIZE", "AGE"}, left)
}

func (c *cli) describeVolume(w io.Writer, v api.VolumeDetails) error {
	pairs := [][2]string{{"Name", v.Name}, {"Node", v.Node}, {"Pod", podsOf(v.Volume)}}
	for _, has := range v.Copies {
		text := fmt.Sprintf("%s in %s", units.Size(has.Bytes), ui.Count(int(has.Files), "file"))
		if has.KeptSince.IsZero() {
			pairs = append(pairs, [2]string{"Size", text})
		} else {
			pairs = append(pairs, [2]string{"Cached on " + has.Node, fmt.Sprintf("%s, since %s", text, c.when(has.KeptSince))})
		}
	}
	return ui.Fields(w, append(pairs, [2]string{"Unreachable", strings.Join(v.Silent, ", ")})...)
}

// podsOf lists the pods of a volume, its holder first.
func podsOf(v api.Volume) string { return strings.Trim(v.Pod+","+v.SharedWith, ",") }
