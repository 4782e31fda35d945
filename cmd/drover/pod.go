package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func (c *cli) podCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "pod", Short: "Manage pods"}
	cmd.AddCommand(c.podRun(), c.podList(), c.podGet(), c.podDescribe(), c.podLogs(), c.podExec(), c.podCopy(),
		c.podStop(), c.podStart(), c.podSleep(), c.podWake(), c.podReplicate(), c.podRemove(), c.podExplain())
	return cmd
}

func (c *cli) podRun() *cobra.Command {
	var file, node string
	cmd := &cobra.Command{
		Use:     "run FILE|-",
		Short:   "Run a pod from a Kubernetes v1 Pod manifest",
		Example: "  drover pod run redis.yaml\n  drover pod run -f redis.yaml\n  drover pod run --node fra - < redis.yaml",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 || (len(args) == 1) == (file != "") {
				return errors.New("give exactly one manifest: a FILE, or - for stdin")
			}
			return nil
		},
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			manifest, err := c.readManifest(ctx, client, strings.Join(args, "")+file)
			if err != nil {
				return err
			}
			var pod api.Pod
			err = c.waiting(func() string { return "fetching images and starting the pod" }, func() (err error) {
				pod, err = client.RunPod(ctx, manifest, node)
				return err
			})
			if err != nil {
				return err
			}
			return c.print(pod, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s runs on %s with the %s\n%s", pod.Name, pod.Node, addressPhrase(pod), failoverNote(pod))
				return err
			})
		}),
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", "YAML or JSON manifest `file`; - reads stdin")
	cmd.Flags().StringVar(&node, "node", "", "`node` to run it on (default: the manifest's nodeName, or the best fit)")
	c.addNamespaceFlag(cmd)
	return cmd
}

// inputError reports an input file that can't be read.
func inputError(what string, err error) error {
	return api.Errorf(api.InvalidArgument, what, "%w", err)
}

func (c *cli) podList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"ps"},
		Short:   "List pods",
		Example: "  drover pod ls\n  drover pod ls -o wide",
		Args:    noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			found, err := c.findPods(ctx, client, c.namespace, false)
			if err != nil {
				return err
			}
			pods := found.pods()
			return c.print(map[string]any{"pods": pods}, func(w io.Writer) error {
				defer c.warnOfUnknownPods(pods)
				defer c.warnOfWaitingPods(pods)
				headings, rows := c.podRows(pods)
				return ui.Table(w, headings, rows)
			})
		}),
	}
	c.addNamespaceFilter(cmd)
	c.addSelectorFlag(cmd)
	return cmd
}

func (c *cli) podRows(pods []api.Pod) (headings []string, rows [][]string) {
	headings = []string{"NAME", "READY", "STATUS", "RESTARTS", "AGE", "NODE", "ADDRESS"}
	if c.wide() {
		headings = append(headings, "SITE", "EPOCH", "FAILOVER", "FAILED OVER FROM", "IMAGES", "UID", "REASON")
	}
	for _, p := range pods {
		row := []string{p.Name, readyCount(p), p.Status, c.restarts(p.Containers...), ui.Age(c.now(), p.Created), p.Node, p.Address}
		if c.wide() {
			row = append(row, p.Site, fmt.Sprint(p.Epoch), p.Failover, originInShort(p.Origin), strings.Join(imagesOf(p), ","), p.UID, p.Reason)
		}
		rows = append(rows, row)
	}
	return headings, rows
}

// addresses lists a pod's addresses. An older agent reports only one.
func addresses(p api.Pod) string { return cmp.Or(strings.Join(p.Addresses, ", "), p.Address) }

// addressPhrase is "address A" or "addresses A and B".
func addressPhrase(p api.Pod) string {
	if len(p.Addresses) > 1 {
		return "addresses " + strings.Join(p.Addresses, " and ")
	}
	return "address " + p.Address
}

// imagesOf names the images of a pod's containers.
func imagesOf(p api.Pod) []string {
	var names []string
	for _, c := range p.Containers {
		if !slices.Contains(names, c.Image) {
			names = append(names, c.Image)
		}
	}
	return names
}

func (c *cli) podGet() *cobra.Command {
	return &cobra.Command{
		Use:     "get POD",
		Short:   "Show a pod; -o json and -o yaml include its manifest",
		Example: "  drover pod get redis\n  drover pod get redis -o yaml",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			pod, err := client.GetPod(ctx, args[0])
			if err != nil {
				return err
			}
			whole := struct {
				api.Pod
				Manifest json.RawMessage `json:"manifest"`
			}{pod, pod.Manifest}
			if len(pod.Manifest) == 0 {
				whole.Manifest = json.RawMessage("null")
			}
			return c.print(whole, func(w io.Writer) error { return c.describePod(w, pod) })
		}),
	}
}

func (c *cli) describePod(w io.Writer, p api.Pod) error {
	var created, node, epoch string
	if p.Node != "" {
		node, epoch = fmt.Sprintf("%s (%s)", p.Node, p.Site), fmt.Sprint(p.Epoch)
	}
	if !p.Created.IsZero() {
		created = c.when(p.Created)
	}
	err := ui.Fields(w, append([][2]string{
		{"Name", p.Name}, {"UID", p.UID}, {"Status", p.Status}, {"Reason", p.Reason},
		{"Node", node}, {"Address", addresses(p)}, {"Epoch", epoch},
		{"Migration", p.Migration}, {"Created", created}, {"Failover", p.Failover}, {"Standby", c.standby(p.Standby)}, {"Output", outputCommit(p.Standby)},
	}, append(c.sleepFields(p.Sleep), c.originFields(p.Origin)...)...)...)
	if err != nil {
		return err
	}
	fmt.Fprintln(w)
	return c.containerTable(w, p.Containers)
}

// when formats a time together with its age.
func (c *cli) when(t time.Time) string {
	return fmt.Sprintf("%s (%s ago)", t.UTC().Format("2006-01-02 15:04:05 MST"), ui.Age(c.now(), t))
}

func (c *cli) podRemove() *cobra.Command {
	return &cobra.Command{
		Use:   "rm POD",
		Short: "Stop a pod and delete its files",
		Long: `Stops a pod on whichever node it runs, releases its address and deletes the files that it wrote. Named volumes and
images are kept. To keep the pod's files, use drover pod stop. A workload replaces a pod that you remove.`,
		Example: "  drover pod rm redis",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			if err := client.RemovePod(ctx, args[0]); err != nil {
				return err
			}
			return c.print(map[string]any{"name": args[0], "removed": true}, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "%s is removed\n", args[0])
				return err
			})
		}),
	}
}
