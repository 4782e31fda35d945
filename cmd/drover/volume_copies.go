package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) volumeRecover() *cobra.Command {
	return &cobra.Command{
		Use: "recover COPY VOLUME", Short: "Make a volume of the files that a failover has left",
		Long: `Turns a copy from drover volume ls into a new volume on the copy's node. Outside the default namespace, write the
volume as CLAIM.NAMESPACE. To replace a volume, remove its pod and the volume first.`,
		Example: "  drover volume recover left-412-data old-data", Args: argCount(2, 2),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			v, err := client.RecoverCopy(ctx, args[0], args[1])
			if err != nil {
				return err
			}
			return c.print(v, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "volume %s on %s has the files of %s\n", v.Name, v.Node, args[0])
				return err
			})
		}),
	}
}

// removeVolumeOrCopy returns which of the two it has removed.
func removeVolumeOrCopy(ctx context.Context, client *api.Client, name string) (string, error) {
	copies, err := client.ListCopies(ctx)
	if err != nil {
		return "", err
	}
	for _, s := range copies {
		if s.Name == name {
			return "copy", client.RemoveCopy(ctx, name)
		}
	}
	return "volume", client.RemoveVolume(ctx, name)
}

func (c *cli) copyTable(w io.Writer, copies []api.SavedCopy) error {
	if len(copies) == 0 {
		return nil
	}
	var rows [][]string
	for _, s := range copies {
		size, has := units.Size(s.Bytes), "volume "+s.Volume+" before a failover"
		if s.Pending {
			size = "unknown"
		}
		switch s.Kind {
		case "files":
			has = "the other files of pod " + s.Pod + " before a failover"
		case "standby":
			has = "volume " + s.Volume + " until its next standby"
		}
		rows = append(rows, []string{s.Name, s.Node, size, ui.Age(c.now(), s.Time), has})
	}
	fmt.Fprintln(w)
	return ui.Table(w, []string{"COPY", "NODE", "SIZE", "AGE", "KEEPS"}, rows)
}
