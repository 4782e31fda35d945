package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/fill"
)

// filledAhead is how much memory a pod is given, in bytes, while it waits to be let run: what a tenth of a second is enough for. Should it
// never run, that was taken twice for nothing.
const filledAhead = 128 << 20

// pagerCommand is the process that gives a restored pod its memory while it runs already. Agents start it.
func (c *cli) pagerCommand() *cobra.Command {
	opts := fill.Options{Version: version, Ahead: filledAhead / pager.PageSize}
	var containers []string
	var wait bool
	cmd := &cobra.Command{
		Use:     "pager",
		Short:   "Serve a restored pod's page faults (started by the agent)",
		Example: "  drover pager --dir /run/drover/moves/UID/pages --container app=/run/drover/moves/UID/app/work",
		Hidden:  true,
		Args:    noArgs,
		RunE: func(*cobra.Command, []string) error {
			for _, s := range containers {
				one, err := fill.ParseContainer(s)
				if err != nil {
					return err
				}
				opts.Containers = append(opts.Containers, one)
			}
			if !wait {
				return fill.Run(opts)
			}
			var err error
			if opts.Containers, err = fill.Await(os.Stdin); err != nil || len(opts.Containers) == 0 {
				return err
			}
			opts.Args = []string{os.Args[0], "pager", "--dir", opts.Dir}
			for _, c := range opts.Containers {
				opts.Args = append(opts.Args, "--container", c.String())
			}
			return fill.Run(opts)
		},
	}
	cmd.Flags().StringVar(&opts.Dir, "dir", "", "`directory` of the page store")
	cmd.Flags().StringArrayVar(&containers, "container", nil, "a container and its restore work directory, as `NAME=DIRECTORY`")
	cmd.Flags().BoolVar(&wait, "wait", false, "read the containers from stdin, one per line; exit if there are none")
	cmd.Flags().IntVar(&opts.State, "state", -1, "file `descriptor` with the state of a pager that was killed")
	_ = cmd.MarkFlagRequired("dir") // the flag is there
	return cmd
}
