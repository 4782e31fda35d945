package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func (c *cli) podReplicate() *cobra.Command {
	var to string
	var every time.Duration
	var stop bool
	cmd := &cobra.Command{
		Use:   "replicate POD [--to SITE|NODE] [--every 30s] | --stop",
		Short: "Keep a copy of a running pod on another node, to go on from",
		Long: `Keeps what a running pod has in memory and in its files on another node, and renews it again and again. The pod stands still for a
moment each time. If its host is lost, a pod with the annotation drover.dev/failover: standby goes on from there. drover pod get shows
how old the copy is.`,
		Example: "  drover pod replicate redis --to fra --every 30s\n  drover pod replicate redis --stop",
		Args:    cobra.ExactArgs(1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			s := &api.Standby{To: to, EveryS: int64(every.Round(time.Second) / time.Second)}
			if stop {
				s = nil
			}
			pod, err := client.ReplicatePod(ctx, args[0], s)
			if err != nil {
				return err
			}
			return c.print(pod, func(w io.Writer) error {
				if pod.Standby == nil {
					_, err := fmt.Fprintf(w, "no standby of %s is kept any more\n", pod.Name)
					return err
				}
				_, err := fmt.Fprintf(w, "a standby of %s is renewed every %s; drover pod get %s shows how old it is\n", pod.Name, seconds(pod.Standby.EveryS), pod.Name)
				if err == nil && pod.Failover == "" {
					_, err = fmt.Fprintf(w, "If %s is lost the pod waits for it all the same: its manifest has no drover.dev/failover: standby\n", pod.Node)
				}
				return err
			})
		}),
	}
	cmd.Flags().StringVar(&to, "to", "", "`site or node` that keeps it (default: the one that suits the pod best)")
	cmd.Flags().DurationVar(&every, "every", 30*time.Second, "how `often` it is renewed, from 1s to 24h")
	cmd.Flags().BoolVar(&stop, "stop", false, "keep none any more")
	cmd.MarkFlagsMutuallyExclusive("stop", "to")
	cmd.MarkFlagsMutuallyExclusive("stop", "every")
	return cmd
}

func seconds(n int64) time.Duration { return time.Duration(n) * time.Second }

// standby says where the copy of a pod is, and how old.
func (c *cli) standby(s *api.Standby) string {
	if s == nil {
		return ""
	}
	text := "there is none yet"
	if s.Node != "" {
		pause := time.Duration(s.PausedMS * float64(time.Millisecond)).Round(time.Millisecond)
		text = fmt.Sprintf("on %s, as it was %s ago; it stood still for %s", s.Node, c.now().Sub(s.Taken).Round(time.Second), pause)
	}
	text += fmt.Sprintf("; renewed every %s", seconds(s.EveryS))
	if s.Problem != "" {
		text += "; the last try: " + s.Problem
	}
	return text
}

// output says for how long what a pod sends waits for its standby; nothing of one whose doesn't.
func output(s *api.Standby) string {
	if s == nil || !s.CommitsOutput {
		return ""
	}
	text := "waits until the standby has sent it as well"
	if s.OutputWaitsMS > 0 {
		text += ", " + ui.Milliseconds(s.OutputWaitsMS) + " at most lately"
	}
	return text
}
