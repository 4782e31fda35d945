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
		Short: "Keep a standby copy of a pod on another node",
		Long: `Copies a running pod's memory and files to another node at a regular interval. The pod is paused briefly for each
update. If its host is lost, a pod with the annotation "drover.dev/failover: standby" resumes from that copy.

drover pod get shows the age of the standby.`,
		Example: "  drover pod replicate redis --to fra --every 30s\n  drover pod replicate redis --stop",
		Args:    argCount(1, 1),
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
					_, err := fmt.Fprintf(w, "%s no longer has a standby\n", pod.Name)
					return err
				}
				_, err := fmt.Fprintf(w, "the standby of %s is updated every %s; drover pod get %s shows its age\n", pod.Name, seconds(pod.Standby.EveryS), pod.Name)
				if err == nil && pod.Failover == "" {
					_, err = fmt.Fprintf(w, "Warning: the pod will not fail over if %s is lost: its manifest lacks the annotation drover.dev/failover: standby\n", pod.Node)
				}
				return err
			})
		}),
	}
	cmd.Flags().StringVar(&to, "to", "", "`name` of the standby's site or node (default: the best fit)")
	cmd.Flags().DurationVar(&every, "every", 30*time.Second, "update `interval`, from 1s to 24h")
	cmd.Flags().BoolVar(&stop, "stop", false, "stop replicating")
	cmd.MarkFlagsMutuallyExclusive("stop", "to")
	cmd.MarkFlagsMutuallyExclusive("stop", "every")
	return cmd
}

func seconds(n int64) time.Duration { return time.Duration(n) * time.Second }

// standby describes the location and age of a pod's standby.
func (c *cli) standby(s *api.Standby) string {
	if s == nil {
		return ""
	}
	text := "none yet"
	if s.Node != "" {
		pause := time.Duration(s.PausedMS * float64(time.Millisecond)).Round(time.Millisecond)
		text = fmt.Sprintf("on %s, as it was %s ago; the pod was paused for %s", s.Node, c.now().Sub(s.Taken).Round(time.Second), pause)
	}
	text += fmt.Sprintf("; updated every %s", seconds(s.EveryS))
	if s.Problem != "" {
		text += "; last attempt: " + s.Problem
	}
	return text
}

// outputCommit says how long a pod's outgoing packets wait for its standby. It is empty if they don't wait.
func outputCommit(s *api.Standby) string {
	if s == nil || !s.CommitsOutput {
		return ""
	}
	text := "held until the standby has stored the state that produced it"
	if s.OutputWaitsMS > 0 {
		text += ", " + ui.Milliseconds(s.OutputWaitsMS) + " at most in recent updates"
	}
	return text
}
