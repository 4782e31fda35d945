package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func (c *cli) podLogs() *cobra.Command {
	var o api.LogOptions
	since, tail := "", -1
	cmd := &cobra.Command{
		Use:   "logs POD",
		Short: "Print a container's log",
		Long: `Prints a container's standard output and standard error. The log moves with the pod, so it includes the lines from
every site where the pod has run. -o json prints one object per line, and -o yaml one document per line.`,
		Example: "  drover pod logs redis\n  drover pod logs -f --tail 20 shop -c web\n  drover pod logs --since 10m shop",
		Args:    argCount(1, 1),
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			var err error
			if o.Since, err = parseSince(since, c.now()); err != nil {
				return err
			}
			if o.Tail = max(0, tail); tail == 0 {
				o.Since = c.now()
			}
			if !c.structured() {
				return client.PodLogs(ctx, args[0], o, api.LinesTo{W: ui.Raw(c.out)})
			}
			lines := &lineObjects{out: c.out, format: c.output}
			err = client.PodLogs(ctx, args[0], o, api.LinesTo{W: lines})
			return errors.Join(err, lines.flush())
		}),
	}
	cmd.Flags().BoolVarP(&o.Follow, "follow", "f", false, "stream the log, across moves, until the pod exits or is removed")
	cmd.Flags().StringVarP(&o.Container, "container", "c", "", "container `name` (default: the first)")
	cmd.Flags().StringVar(&since, "since", "", "only lines after this `time`, such as 10m or 2026-03-01T12:00:00Z")
	cmd.Flags().IntVar(&tail, "tail", -1, "only the last `n` lines")
	cmd.Flags().BoolVarP(&o.Timestamps, "timestamps", "t", false, "prefix each line with its time")
	return cmd
}

// parseSince parses a time, or a duration before now. "" is the zero time.
func parseSince(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t, nil
	}
	return time.Time{}, &api.Error{Code: api.InvalidArgument, Why: fmt.Sprintf("--since %q is neither a duration such as 10m nor a time such as 2026-03-01T12:00:00Z", text)}
}

// lineObjects encodes each line written to it as {"line":"..."}, in JSON or YAML.
type lineObjects struct {
	out    io.Writer
	format string
	rest   []byte
}

// Write encodes the complete lines and buffers the rest.
func (l *lineObjects) Write(p []byte) (int, error) {
	l.rest = append(l.rest, p...)
	for {
		line, rest, whole := strings.Cut(string(l.rest), "\n")
		if !whole {
			return len(p), nil
		}
		l.rest = []byte(rest)
		if err := l.put(line); err != nil {
			return 0, err
		}
	}
}

// flush encodes a final line that has no newline.
func (l *lineObjects) flush() error {
	if len(l.rest) == 0 {
		return nil
	}
	return l.put(string(l.rest))
}

func (l *lineObjects) put(line string) error {
	return ui.EncodeNext(l.out, l.format, struct {
		Line string `json:"line"`
	}{line})
}
