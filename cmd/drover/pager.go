package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/fill"
)

// prefillBytes is how much memory the pager loads while a restored pod waits to resume. That takes about 0.1 s. The work is
// wasted if the pod never resumes.
const prefillBytes = 128 << 20

// pagerCommand runs the process that serves a restored pod's page faults. The agent starts it.
func (c *cli) pagerCommand() *cobra.Command {
	opts := fill.Options{Version: version, Ahead: prefillBytes / pager.PageSize}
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
			if opts.Dir == "" {
				opts.Dir, opts.Containers, err = fill.AwaitSpare(os.Stdin)
			} else {
				opts.Containers, err = fill.Await(os.Stdin)
			}
			if err != nil || len(opts.Containers) == 0 {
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
	_ = cmd.MarkFlagRequired("dir") // fails only if the flag is undefined
	return cmd
}
