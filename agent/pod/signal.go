package pod

import (
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// The range of real-time signals, as glibc and container engines number them; see signal(7).
const sigRTMin, sigRTMax = 34, 64

// stopSignal returns the image's stop signal. If the image names none, or an unknown one, that is SIGTERM.
func (c Container) stopSignal() (unix.Signal, error) {
	if c.Image.StopSignal == "" {
		return unix.SIGTERM, nil
	}
	if signal := parseSignal(c.Image.StopSignal); signal != 0 {
		return signal, nil
	}
	return unix.SIGTERM, fmt.Errorf("its image has the unknown stop signal %q: rebuild it with a STOPSIGNAL such as SIGQUIT or SIGRTMIN+3", c.Image.StopSignal)
}

// checkStopSignals fails if an image names an unknown stop signal.
func (s Spec) checkStopSignals() error {
	for _, c := range s.Containers {
		if _, err := c.stopSignal(); err != nil {
			return fmt.Errorf("container %s: %w", c.Name, err)
		}
	}
	return nil
}

// parseSignal reads a signal's number or name, with or without "SIG". It returns 0 for anything else.
func parseSignal(text string) unix.Signal {
	if n, err := strconv.Atoi(text); err == nil && n > 0 && n <= sigRTMax {
		return unix.Signal(n)
	}
	name := strings.TrimPrefix(strings.ToUpper(text), "SIG")
	for n := sigRTMin; n <= sigRTMax; n++ {
		if name == fmt.Sprint("RTMIN+", n-sigRTMin) || name == fmt.Sprint("RTMAX-", sigRTMax-n) {
			return unix.Signal(n)
		}
	}
	aliases := map[string]unix.Signal{"RTMIN": sigRTMin, "RTMAX": sigRTMax, "IOT": unix.SIGABRT, "CLD": unix.SIGCHLD, "POLL": unix.SIGIO}
	if signal, ok := aliases[name]; ok {
		return signal
	}
	return unix.SignalNum("SIG" + name)
}
