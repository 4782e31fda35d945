package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) volumeRecover() *cobra.Command {
	cmd := &cobra.Command{
		Use: "recover COPY VOLUME", Short: "Make a volume of the files that a failover has left",
		Long: `Turns a copy from drover volume ls into a new volume on the copy's node. To replace a volume, first scale
its workload to 0 or delete its pod, and remove the volume.`,
		Example: "  drover volume recover left-412-data old-data", Args: argCount(2, 2),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			was, _ := findCopy(ctx, client, c.podName(args[0]))
			v, err := client.RecoverCopy(ctx, c.podName(args[0]), c.podName(args[1]))
			if err != nil {
				return err
			}
			if was.Kind == "standby" && was.Volume != v.Name {
				c.warnf("that was the standby of volume %s, which cannot fail over until its pod has made a new one", was.Volume)
			}
			return c.print(v, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "volume %s on %s has the files of %s\n", v.Name, v.Node, args[0])
				return err
			})
		}),
	}
	c.addNamespaceFlag(cmd)
	return cmd
}

// removeVolumeOrCopy returns which of the two it has removed.
func removeVolumeOrCopy(ctx context.Context, client *api.Client, name string) (string, error) {
	err := client.RemoveVolume(ctx, name)
	if err == nil || api.AsError(err).Code != api.NotFound {
		return "volume", err
	}
	if _, ok := findCopy(ctx, client, name); ok {
		return "copy", client.RemoveCopy(ctx, name)
	}
	return "", err
}

func findCopy(ctx context.Context, client *api.Client, name string) (api.SavedCopy, bool) {
	copies, _ := client.ListCopies(ctx) // the caller's own request reports what is wrong
	if i := slices.IndexFunc(copies, func(s api.SavedCopy) bool { return s.Name == name }); i >= 0 {
		return copies[i], true
	}
	return api.SavedCopy{}, false
}

func (c *cli) copyTable(w io.Writer, copies []api.SavedCopy) error {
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
	return ui.Table(w, []string{"COPY", "NODE", "SIZE", "AGE", "KEEPS"}, rows)
}
