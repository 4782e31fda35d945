package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) volumeExport() *cobra.Command {
	return &cobra.Command{
		Use: "export VOLUME FILE|-", Short: "Write a volume's files to a tar archive",
		Long: `Writes a volume as it was at one moment, also while pods use it. "-" writes to standard output.

If pods can write the volume, its node first copies it, and needs the space for that. The pods are paused only while
their last changes are copied. A move of the volume during that copy ends the export with an error.`,
		Example: "  drover volume export data data.tar\n  drover volume export data - | zstd >data.tar.zst", Args: argCount(2, 2),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			if args[1] != "-" {
				return c.exportToFile(ctx, client, args[0], args[1])
			}
			if c.width != nil || c.structured() {
				return usageError{err: errors.New("a tar can't be shown on a terminal, or as JSON or YAML"), hint: "name a file, or redirect the output"}
			}
			_, err := client.ExportVolume(ctx, args[0], ui.Raw(c.out))
			return err
		}),
	}
}

// exportToFile replaces a file only with a complete archive that is on disk.
func (c *cli) exportToFile(ctx context.Context, client *api.Client, volume, path string) error {
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return usageError{err: fmt.Errorf("%s is not a regular file", path), hint: "name a file, or - for standard output"}
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.part")
	if err != nil {
		return inputError("exporting volume "+volume, err)
	}
	defer func() { _ = os.Remove(f.Name()) }() // it exists only after a failure
	progress := func() string {
		if info, err := f.Stat(); err == nil && info.Size() > 0 {
			return units.Size(info.Size()) + " received"
		}
		return "copying " + volume + " on its node"
	}
	var e api.VolumeExport
	err = c.waiting(progress, func() (err error) {
		if e, err = client.ExportVolume(ctx, volume, f); err != nil {
			return err
		}
		return f.Sync()
	})
	if err := cmp.Or(err, f.Close()); err != nil {
		return err
	}
	if err := durable.Rename(f.Name(), path); err != nil {
		return err
	}
	return c.print(e, func(w io.Writer) error {
		paused := ""
		if len(e.Pods) > 0 {
			paused = fmt.Sprintf("; paused %s for %.0f ms", strings.Join(e.Pods, ", "), e.PausedMS)
		}
		_, err := fmt.Fprintf(w, "wrote %s (%s): volume %s as it was at %s%s\n", path, units.Size(e.Size), volume, c.when(e.Taken), paused)
		return err
	})
}

func (c *cli) volumeImport() *cobra.Command {
	var node string
	cmd := &cobra.Command{
		Use: "import VOLUME FILE|-", Short: "Make a new volume from a tar archive",
		Long: `Makes a volume from a tar archive, which may be compressed with gzip or zstd. "-" reads standard input. The volume
appears only when all its files have arrived, so start the pods that claim it afterwards.

The volume must be new. To replace one, first scale its workload to 0 or delete its pod, and remove the volume.`,
		Example: "  drover volume import data data.tar --node fra\n  tar -C /srv/data -c . | drover volume import data -", Args: argCount(2, 2),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			in := &upload{ReadCloser: io.NopCloser(c.in)}
			if path := args[1]; path != "-" {
				info, err := os.Stat(path)
				if err == nil && info.IsDir() {
					return usageError{err: fmt.Errorf("%s is a directory", path), hint: fmt.Sprintf("run: tar -C %s -c . | drover volume import %s -", path, args[0])}
				}
				if err == nil {
					in.total = info.Size()
					in.ReadCloser, err = os.Open(path)
				}
				if err != nil {
					return inputError("importing volume "+args[0], err)
				}
				defer in.Close()
			}
			var v api.Volume
			err := c.waiting(in.String, func() (err error) {
				v, err = client.ImportVolume(ctx, args[0], node, in)
				return err
			})
			if err != nil {
				return err
			}
			return c.print(v, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "volume %s is on %s\n", v.Name, v.Node)
				return err
			})
		}),
	}
	cmd.Flags().StringVar(&node, "node", "", "`node` to store it on, where its pods will start (default: this node)")
	return cmd
}
