package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/durable"
	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/internal/support"
	"github.com/drover-mesh/drover/internal/units"
)

type bundleOptions struct {
	file, config string
	nodes        []string
	allNodes     bool
	timeout      time.Duration
}

func (c *cli) supportBundleCommand() *cobra.Command {
	var o bundleOptions
	cmd := &cobra.Command{
		Use:   "support-bundle",
		Short: "Write an archive for a bug report, without secrets or pod memory",
		Long: `Writes one tar.gz for a bug report. It has the mesh's nodes, pods, moves and events. For this node, and the others that
you name, it has the versions, configuration, status, doctor's report, metrics, recent log, goroutine stacks, CRIU's
errors, routes and nftables rules.

It has no keys, tokens or credentials, and none of a pod's memory, files, logs, env values or commands. It does show
names, labels, addresses and file paths.

If the agent is down or hangs, the bundle has what can be read without it. The file index.json says what is missing and
why. Before compression, a file has at most 3 MiB, and a bundle 128 MiB. An existing file is never overwritten.`,
		Example: "  drover support-bundle\n  drover support-bundle --node fra -f failed-move.tar.gz\n  drover support-bundle --all-nodes -f - > mesh.tar.gz",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			return c.supportBundle(ctx, client, o)
		}),
	}
	cmd.Flags().StringVarP(&o.file, "file", "f", "", "`file` to write; - writes to stdout (default: drover-support-NODE-TIME.tar.gz)")
	cmd.Flags().StringSliceVar(&o.nodes, "node", nil, "also include this `node`; can be repeated")
	cmd.Flags().BoolVar(&o.allNodes, "all-nodes", false, "include every node")
	cmd.Flags().DurationVar(&o.timeout, "timeout", support.DefaultTimeout, "how long to wait for each node")
	cmd.Flags().StringVar(&o.config, "config", "", "agent configuration `file`, used if the agent does not answer (default: "+unitConfig+")")
	cmd.MarkFlagsMutuallyExclusive("node", "all-nodes")
	return cmd
}

const writingBundle = "writing the support bundle"

func (c *cli) supportBundle(ctx context.Context, client *api.Client, o bundleOptions) error {
	if err := c.checkBundleOptions(o); err != nil {
		return err
	}
	r, err := c.bundleRequest(ctx, client, o)
	if err != nil {
		return err
	}
	name := "drover-support-" + r.Local + "-" + r.Now.UTC().Format("20060102-150405")
	var archive []byte
	var index support.Index
	err = c.waiting(func() string { return "collecting" }, func() (err error) {
		archive, index, err = support.Build(ctx, name, r)
		return err
	})
	if err != nil {
		return err
	}
	file := cmp.Or(o.file, name+".tar.gz")
	if file == "-" {
		_, err = ui.Raw(c.out).Write(archive)
		c.out = c.err // for the summary
	} else {
		err = durable.Create(file, archive, 0o600)
	}
	if err != nil {
		return api.Errorf(api.Internal, writingBundle, "%w", err).WithCure("choose another file with -f")
	}
	result := struct {
		File  string `json:"file"`
		Bytes int    `json:"bytes"`
		support.Index
	}{file, len(archive), index}
	return c.print(result, func(w io.Writer) error { return describeBundle(w, file, len(archive), index) })
}

// checkBundleOptions fails early for what would fail after the collection.
func (c *cli) checkBundleOptions(o bundleOptions) error {
	switch {
	case o.timeout < time.Second:
		return api.Errorf(api.InvalidArgument, "", "--timeout must be at least 1s")
	case o.file == "-" && c.width != nil:
		return api.Errorf(api.InvalidArgument, writingBundle, "stdout is a terminal").WithCure("redirect it, or name a file with -f")
	case o.file == "-" || o.file == "":
		return nil
	}
	if _, err := os.Lstat(o.file); err == nil {
		return api.Errorf(api.AlreadyExists, writingBundle, "%s already exists", o.file).WithCure("remove it, or choose another file with -f")
	}
	if _, err := os.Stat(filepath.Dir(o.file)); err != nil {
		return inputError(writingBundle, err)
	}
	return nil
}

func (c *cli) bundleRequest(ctx context.Context, client *api.Client, o bundleOptions) (support.Request, error) {
	host, configErr := c.bundleHost(o.config)
	if configErr != nil && o.config != "" {
		return support.Request{}, configErr
	}
	r := support.Request{Agent: client, Local: cmp.Or(host.Config.Node, "local"), Fallback: host.Collect, Timeout: o.timeout, Version: version, Now: c.now()}
	ctx, cancel := context.WithTimeout(ctx, o.timeout/4)
	defer cancel()
	if status, err := client.GetStatus(ctx); err == nil {
		r.Local = status.Node
	}
	if !o.allNodes && len(o.nodes) == 0 {
		return r, nil
	}
	nodes, err := client.ListNodes(ctx)
	if err != nil {
		r.Problems = append(r.Problems, support.Problem{Path: "nodes/", Why: "other nodes can only be reached through this node's agent; run the command there"})
		return r, nil //nolint:nilerr // the local files are still useful
	}
	for _, name := range o.nodes {
		if !slices.ContainsFunc(nodes, func(n api.Node) bool { return n.Name == name }) {
			return r, api.Errorf(api.NotFound, "", "no node is named %q", name).WithCure("drover node ls shows the nodes")
		}
	}
	r.Others = slices.DeleteFunc(nodes, func(n api.Node) bool { return n.Name == r.Local || !o.allNodes && !slices.Contains(o.nodes, n.Name) })
	return r, nil
}

// bundleHost describes this host by its configuration file. After an error the host has the default paths.
func (c *cli) bundleHost(file string) (host support.Host, err error) {
	host.Drover = c.program
	if _, err := os.Stat(install.AgentConfig); err == nil && cmp.Or(file, install.AgentConfig) == install.AgentConfig {
		file, host.Kubernetes = install.AgentConfig, true
	}
	if host.Config, err = configs.Load(cmp.Or(file, unitConfig)); err != nil {
		host.Config, host.Unreadable = configs.Assumed(), !errors.Is(err, fs.ErrNotExist)
	}
	return host, err
}

func describeBundle(w io.Writer, file string, size int, index support.Index) error {
	if file == "-" {
		file = "stdout"
	}
	fmt.Fprintf(w, "Wrote %s (%s):\n", ui.Printable(file, ' '), units.Size(int64(size)))
	var dirs []string
	names := map[string][]string{}
	for _, f := range index.Files {
		dir, name := path.Split(f.Path)
		if names[dir] == nil {
			dirs = append(dirs, dir)
		}
		names[dir] = append(names[dir], name)
	}
	for _, dir := range dirs {
		fmt.Fprintf(w, "  %s: %s\n", dir, strings.Join(names[dir], ", "))
	}
	if len(index.Problems) > 0 {
		fmt.Fprintln(w, "\nMissing or incomplete:")
	}
	for _, p := range index.Problems {
		fmt.Fprintf(w, "  %s: %s\n", p.Path, ui.Printable(p.Why, ' '))
	}
	_, err := fmt.Fprintf(w, "\nNever included: %s.\nIt shows names, labels, addresses and file paths. Look through it before you share it.\n", index.Excluded)
	return err
}
