package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/units"
)

func (c *cli) podSleep() *cobra.Command {
	return &cobra.Command{
		Use:   "sleep POD",
		Short: "Put an idle pod to sleep, keeping its memory and connections",
		Long: `Writes the pod's memory to disk and ends its processes. It keeps its address, names, Services and TCP connections.
A packet, an exec or drover pod wake wakes it. With the annotation drover.dev/sleep-after, a pod falls asleep by itself.`,
		Example: "  drover pod sleep redis",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			p, err := client.SleepPod(ctx, args[0])
			if err != nil {
				return err
			}
			return c.print(p, func(w io.Writer) error { return printSleep(w, p) })
		}),
	}
}

func (c *cli) podWake() *cobra.Command {
	return &cobra.Command{
		Use:     "wake POD",
		Short:   "Wake a sleeping pod",
		Long:    "Returns when the pod runs. If its node lacks the memory, the pod first moves to one that has it.",
		Example: "  drover pod wake redis",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			p, err := client.WakePod(ctx, args[0])
			if err != nil {
				return err
			}
			return c.print(p, func(w io.Writer) error { return printSleep(w, p) })
		}),
	}
}

func printSleep(w io.Writer, p api.Pod) (err error) {
	if p.Sleep != nil && p.Sleep.Asleep {
		_, err = fmt.Fprintf(w, "%s is asleep on %s, with %s on disk\n", p.Name, p.Node, units.Size(p.Sleep.Bytes))
	} else {
		_, err = fmt.Fprintf(w, "%s is awake on %s\n", p.Name, p.Node)
	}
	return err
}

// sleepFields say why a pod sleeps or does not.
func (c *cli) sleepFields(s *api.Sleep) (fields [][2]string) {
	if s == nil {
		return nil
	}
	add := func(when time.Time, name, format string, args ...any) {
		if !when.IsZero() {
			fields = append(fields, [2]string{name, c.when(when) + fmt.Sprintf(format, args...)})
		}
	}
	if s.AfterS > 0 {
		fields = append(fields, [2]string{"Sleeps after", (time.Duration(s.AfterS) * time.Second).String()})
	}
	add(s.Since, "Asleep since", ", with %s on disk", units.Size(s.Bytes))
	add(s.ActiveAt, "Kept awake", ": %s", s.KeptAwakeBy)
	add(s.WokeAt, "Last woken", " by %s, in %.0f ms", s.WokenBy, s.WakeMS)
	return fields
}
