package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/volumes/oci"
	"github.com/drover-mesh/drover/volumes/registry"
)

func (c *cli) imagePullCommand(node *string) *cobra.Command {
	o := api.PullImage{}
	authFile := ""
	cmd := &cobra.Command{
		Use:   "pull IMAGE",
		Short: "Pull an image from its registry",
		Long: `Pulls an image from its registry to a node. Layers that the node already has are skipped, so an interrupted pull
resumes when you run it again.

Names work as in docker: redis means docker.io/library/redis:latest.

drover uses your credentials: from --authfile, or else from REGISTRY_AUTH_FILE, ~/.docker/config.json or
${XDG_RUNTIME_DIR}/containers/auth.json, including their credential helpers. If you have none for the registry,
the node uses its own.`,
		Example: `  drover image pull redis:7
  drover image pull registry.example.org/app:1.4 --node fra
  drover image pull --insecure 10.0.0.5:5000/app`,
		Args: argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			o.Reference, o.Node = args[0], *node
			return c.pullImage(ctx, client, o, authFile)
		}),
	}
	cmd.Flags().StringVar(&o.Platform, "platform", "", "image platform, as `os/arch` (default: the node's)")
	cmd.Flags().BoolVar(&o.Insecure, "insecure", false, "allow plain HTTP and unverified certificates")
	cmd.Flags().StringVar(&authFile, "authfile", "", "credentials `file`, as written by docker login")
	return cmd
}

func (c *cli) pullImage(ctx context.Context, client *api.Client, o api.PullImage, authFile string) error {
	name, err := oci.ParseName(o.Reference)
	if err != nil {
		return api.Errorf(api.InvalidArgument, "pulling image "+o.Reference, "%w", err)
	}
	found, err := registry.FindCredentials(name, authFile)
	if err != nil {
		return inputError("pulling image "+o.Reference, err)
	}
	if found != (registry.Credentials{}) {
		o.Credentials = &api.RegistryCredentials{Username: found.Username, Password: found.Password, IdentityToken: found.IdentityToken, RegistryToken: found.RegistryToken}
	}
	shown := &pullProgress{Screen: ui.Screen{Out: c.out, Width: c.width}}
	progress := shown.progress
	if c.structured() {
		progress = func(api.LayerProgress) {}
	}
	image, err := client.PullImage(ctx, o, progress)
	shown.Clear()
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		return errInterrupted
	}
	if err != nil {
		return err
	}
	return c.print(image, func(w io.Writer) error { return writeImage(w, image) })
}

// pullProgress prints a line for each finished layer. On a terminal it also shows the running downloads in a status line.
type pullProgress struct {
	ui.Screen
	running []api.LayerProgress // in the order in which they started
}

func (l *pullProgress) progress(p api.LayerProgress) {
	index := -1
	for i := range l.running {
		if l.running[i].Layer == p.Layer {
			index = i
		}
	}
	switch {
	case p.Here && index < 0:
		l.Line("  %s  already here", shortID(p.Layer))
	case p.Here:
		l.running = append(l.running[:index], l.running[index+1:]...)
		l.Line("  %s  %s", shortID(p.Layer), units.Size(p.BytesDone))
	case index < 0:
		l.running = append(l.running, p)
	default:
		l.running[index] = p
	}
	l.show()
}

func (l *pullProgress) show() {
	var parts []string
	for _, p := range l.running {
		part := shortID(p.Layer) + " " + units.Size(p.BytesDone)
		if p.BytesTotal > 0 {
			part = fmt.Sprintf("%s %d %%", shortID(p.Layer), min(100*p.BytesDone/p.BytesTotal, 100))
		}
		parts = append(parts, part)
	}
	if len(parts) > 0 {
		l.Overwrite("  " + strings.Join(parts, "  "))
	}
}
