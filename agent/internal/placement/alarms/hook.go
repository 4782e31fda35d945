package alarms

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/state"
)

const (
	hookTimeout   = 10 * time.Second
	maxHookOutput = 16 << 10
	maxWithin     = 365 * 24 * time.Hour
)

// runHook runs a hook, and returns the alarms that it prints.
func runHook(ctx context.Context, program string) ([]state.Alarm, error) {
	ctx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()
	var stdout, stderr output
	cmd := exec.CommandContext(ctx, program)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay, cmd.SysProcAttr = &stdout, &stderr, time.Second, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	switch err := cmd.Run(); {
	case max(len(stdout), len(stderr)) > maxHookOutput:
		return nil, fmt.Errorf("it printed more than %s", units.Size(maxHookOutput))
	case ctx.Err() != nil:
		return nil, fmt.Errorf("it did not exit within %s", hookTimeout)
	case err != nil:
		return nil, fmt.Errorf("%w; its error output was %.200q", err, string(stderr))
	}
	return parseHook(string(stdout), time.Now())
}

// output refuses writes once it is above maxHookOutput.
type output []byte

func (o *output) Write(p []byte) (int, error) {
	if len(*o) > maxHookOutput {
		return 0, io.ErrShortWrite
	}
	*o = append(*o, p...)
	return len(p), nil
}

// parseHook reads lines of the form NAME now|warn|DURATION [MESSAGE].
func parseHook(text string, now time.Time) (alarms []state.Alarm, err error) {
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		a, ok := parseAlarm(words, now)
		switch {
		case !ok:
			return nil, fmt.Errorf("line %.80q: want a name, then now, warn or a duration of up to 365d", line)
		case a.Invalid() != "":
			return nil, fmt.Errorf("line %.80q: %s", line, a.Invalid())
		case slices.ContainsFunc(alarms, named(a.Name)):
			return nil, fmt.Errorf("it printed the alarm %s twice", a.Name)
		case len(alarms) == state.MaxAlarms:
			return nil, fmt.Errorf("it printed more than %d alarms", state.MaxAlarms)
		}
		alarms = append(alarms, a)
	}
	return alarms, nil
}

func parseAlarm(words []string, now time.Time) (state.Alarm, bool) {
	if len(words) < 2 {
		return state.Alarm{}, false
	}
	a := state.Alarm{Source: state.FromHook, Name: words[0], Urgent: words[1] == "now", Message: strings.Join(words[2:], " ")}
	if a.Urgent || words[1] == "warn" {
		return a, true
	}
	within, err := units.ParseDuration(words[1])
	a.Expected = now.Add(within)
	return a, err == nil && within >= 0 && within <= maxWithin
}

func named(name string) func(state.Alarm) bool {
	return func(a state.Alarm) bool { return a.Name == name }
}
