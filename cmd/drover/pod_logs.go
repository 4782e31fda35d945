package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// maxFollowed limits the logs that one command follows.
const maxFollowed = 100

// A logSource is one container. Its name is empty for a pod's first.
type logSource struct{ pod, container string }

func (c *cli) podLogs() *cobra.Command {
	var o api.LogOptions
	var allContainers, prefix bool
	since, tail := "", -1
	cmd := &cobra.Command{
		Use:   "logs POD...",
		Short: "Print a container's log",
		Long: `Prints a container's standard output and standard error. The log moves with the pod, so it includes the lines from
every site where the pod has run. -o json prints one object per line, and -o yaml one document per line.

A workload or a Service as KIND/NAME, or -l, stands for all the pods that it has now. With several logs, each line
begins with its pod.`,
		Example: "  drover pod logs redis\n  drover pod logs -f --tail 20 shop -c web\n  drover pod logs --since 10m deployment/web\n  drover pod logs --previous redis",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("selector") {
				return nil
			}
			return argCount(1, unlimited)(cmd, args)
		},
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			var err error
			if o.Since, err = parseSince(since, c.now()); err != nil {
				return err
			}
			if o.Tail = max(0, tail); tail == 0 {
				o.Since = c.now()
			}
			sources, err := c.logSources(ctx, client, args, o.Container, allContainers)
			if err != nil {
				return err
			}
			if len(sources) == 1 && !prefix && !c.structured() {
				o.Container = sources[0].container
				return client.PodLogs(ctx, sources[0].pod, o, api.LinesTo{W: ui.Raw(c.out)})
			}
			return c.printLogs(ctx, client, sources, o, prefix || len(sources) > 1)
		}),
	}
	cmd.Flags().BoolVarP(&o.Follow, "follow", "f", false, "stream the log, across moves, until the pod exits or is removed")
	cmd.Flags().StringVarP(&o.Container, "container", "c", "", "container `name` (default: the first)")
	cmd.Flags().BoolVar(&allContainers, "all-containers", false, "print the logs of all containers")
	cmd.Flags().BoolVarP(&o.Previous, "previous", "p", false, "only the container's latest run that has ended")
	cmd.Flags().BoolVar(&prefix, "prefix", false, "begin each line with its pod, even if there is one log")
	cmd.Flags().StringVar(&since, "since", "", "only lines after this `time`, such as 10m or 2026-03-01T12:00:00Z")
	cmd.Flags().IntVar(&tail, "tail", -1, "only the last `n` lines")
	cmd.Flags().BoolVarP(&o.Timestamps, "timestamps", "t", false, "prefix each line with its time")
	cmd.MarkFlagsMutuallyExclusive("container", "all-containers")
	c.addSelection(cmd)
	return annotate(cmd, podsKey, ownPods)
}

func (c *cli) logSources(ctx context.Context, client *api.Client, args []string, container string, all bool) (sources []logSource, err error) {
	pods, err := c.podsNamed(ctx, client, args)
	for _, name := range pods {
		if !all {
			sources = append(sources, logSource{name, container})
			continue
		}
		p, err := client.GetPod(ctx, name)
		if err != nil {
			return nil, err
		}
		for _, one := range p.Containers {
			sources = append(sources, logSource{name, one.Name})
		}
	}
	return sources, err
}

// printLogs prints logs one after the other, or follows them together. One that fails does not end the others.
func (c *cli) printLogs(ctx context.Context, client *api.Client, sources []logSource, o api.LogOptions, named bool) error {
	if o.Follow && len(sources) > maxFollowed {
		return usageError{fmt.Errorf("%d logs are more than the limit of %d to follow", len(sources), maxFollowed), "select fewer pods"}
	}
	var output sync.Mutex
	var reading sync.WaitGroup
	var failures, withoutRun []error
	for _, source := range sources {
		reading.Go(func() {
			lines, o := &logLines{cli: c, mu: &output}, o
			if o.Container = source.container; named {
				lines.source = source
			}
			err := client.PodLogs(ctx, source.pod, o, api.LinesTo{W: lines})
			if err = cmp.Or(err, lines.flush()); err == nil {
				return
			}
			output.Lock()
			defer output.Unlock()
			if o.Previous && isNotFound(err) { // most pods of a workload have not restarted
				withoutRun = append(withoutRun, err)
			} else if failures = append(failures, err); len(sources) > 1 && ctx.Err() == nil {
				c.warnf("%s: %v", source.pod, err)
			}
		})
		if !o.Follow {
			reading.Wait()
		}
	}
	if reading.Wait(); len(withoutRun) == len(sources) {
		return withoutRun[0]
	}
	if len(sources) == 1 || len(failures) == 0 {
		return cmp.Or(failures...)
	}
	return api.Errorf(api.AsError(failures[0]).Code, "", "%d of %d logs could not be read", len(failures), len(sources))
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

// logLines prints the lines written to it whole: with their source in front, or as objects in a structured format.
type logLines struct {
	*cli
	source logSource // zero if it is not shown
	mu     *sync.Mutex
	rest   []byte
}

// Write prints the complete lines and buffers the rest.
func (l *logLines) Write(p []byte) (int, error) {
	l.rest = append(l.rest, p...)
	for {
		end := slices.Index(l.rest, '\n')
		if end < 0 {
			return len(p), nil
		}
		if err := l.put(string(l.rest[:end])); err != nil {
			return 0, err
		}
		l.rest = l.rest[end+1:]
	}
}

// flush prints a final line that has no newline.
func (l *logLines) flush() error {
	if len(l.rest) == 0 {
		return nil
	}
	return l.put(string(l.rest))
}

func (l *logLines) put(line string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.structured() {
		_, err := fmt.Fprintf(ui.Raw(l.out), "[%s] %s\n", strings.TrimSuffix(l.source.pod+"/"+l.source.container, "/"), line)
		return err
	}
	return ui.EncodeNext(l.out, l.output, struct {
		Pod       string `json:"pod,omitempty"`
		Container string `json:"container,omitempty"`
		Line      string `json:"line"`
	}{l.source.pod, l.source.container, line})
}
