package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) imageCommand() *cobra.Command {
	var node string
	cmd := &cobra.Command{
		Use:   "image",
		Short: "Manage a node's images",
		Long: `Each node has its own images, and images share layers. Load or pull an image on one node only: a node that needs
it for a pod copies it from another node. IMAGE is a name, or the first digits of an ID.`,
	}
	cmd.PersistentFlags().StringVar(&node, "node", "", "`node` whose images to use (default: this node)")
	cmd.AddCommand(c.imageLoadCommand(&node), c.imagePullCommand(&node), c.imageListCommand(&node), c.imageInspectCommand(&node),
		c.imageTagCommand(&node), c.imageRemoveCommand(&node))
	return cmd
}

func (c *cli) imageListCommand(node *string) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Short:   "List images",
		Example: "  drover image ls\n  drover image ls --node fra -o wide",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			images, err := client.ListImages(ctx, *node)
			if err != nil {
				return err
			}
			return c.print(map[string]any{"images": images}, func(w io.Writer) error { return c.imageTable(w, images) })
		}),
	}
}

func (c *cli) imageInspectCommand(node *string) *cobra.Command {
	return &cobra.Command{
		Use:     "inspect IMAGE",
		Short:   "Show an image's details as JSON or YAML",
		Example: "  drover image inspect redis:7\n  drover image inspect 3c18efd3ff40 --node fra",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			image, err := client.InspectImage(ctx, args[0], *node)
			if err != nil {
				return err
			}
			return ui.Encode(c.out, c.output, struct {
				api.Image
				Config json.RawMessage `json:"config"`
			}{image, image.Config()})
		}),
	}
}

func (c *cli) imageTagCommand(node *string) *cobra.Command {
	return &cobra.Command{
		Use:     "tag IMAGE NAME",
		Short:   "Add a name to an image",
		Example: "  drover image tag redis:7.2.4 redis:7",
		Args:    argCount(2, 2),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			image, err := client.TagImage(ctx, args[0], args[1], *node)
			if err != nil {
				return err
			}
			return c.print(image, func(w io.Writer) error { return writeImage(w, image) })
		}),
	}
}

func (c *cli) imageRemoveCommand(node *string) *cobra.Command {
	return &cobra.Command{
		Use:     "rm IMAGE...",
		Short:   "Remove images that no pod on the node uses",
		Long:    "Removes image names. Removing an image's last name also deletes the layers that no other image or pod needs.",
		Example: "  drover image rm redis:6",
		Args:    argCount(1, unlimited),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			removed := []api.RemovedImage{}
			for _, name := range args {
				r, err := client.RemoveImage(ctx, name, *node)
				if err != nil {
					return err
				}
				removed = append(removed, r)
				if c.structured() {
					continue
				}
				fmt.Fprintf(c.out, "%s is removed, %s freed\n", r.Name, units.Size(r.Freed))
			}
			return c.print(map[string]any{"removed": removed}, func(io.Writer) error { return nil })
		}),
	}
}

// writeImage prints an image's name, node, digest and size.
func writeImage(w io.Writer, i api.Image) error {
	_, err := fmt.Fprintf(w, "%s is on %s: %s, %s\n", i.Name, i.Node, i.Digest, units.Size(i.Size))
	return err
}

func (c *cli) imageTable(w io.Writer, images []api.Image) error {
	var rows [][]string
	headings := []string{"REPOSITORY", "TAG", "IMAGE ID", "CREATED", "SIZE"}
	if c.wide() {
		headings = append(headings, "PLATFORM", "NODE", "DIGEST")
	}
	for _, i := range images {
		repository, tag := splitImageName(i.Name)
		created := ui.Age(c.now(), i.Created)
		if created != "" {
			created += " ago"
		}
		row := []string{repository, tag, shortID(i.Digest), created, units.Size(i.Size)}
		if c.wide() {
			row = append(row, i.Platform, i.Node, cmp.Or(i.Manifest, i.Digest))
		}
		rows = append(rows, row)
	}
	return ui.Table(w, headings, rows)
}

// splitImageName splits a full image name. An image pulled by digest has no tag.
func splitImageName(name string) (repository, tag string) {
	if repository, _, ok := strings.Cut(name, "@"); ok {
		return repository, "<none>"
	}
	before, after, ok := strings.CutLast(name, ":")
	if !ok || strings.Contains(after, "/") {
		return name, "<none>"
	}
	return before, after
}

// shortID shortens a digest as Docker and Podman do.
func shortID(digest string) string {
	hex := strings.TrimPrefix(digest, "sha256:")
	return hex[:min(12, len(hex))]
}
