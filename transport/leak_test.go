package transport_test

import (
	"fmt"
	"maps"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"
)

// ours matches the stacks that no test may leave behind. Timers' and the runtime's don't match.
var ours = regexp.MustCompile(`drover/transport\.|drover/transport_test\.|quic-go/quic-go`)

// stacks returns the stacks of all goroutines but the caller's, by their ids.
func stacks() map[string]string {
	buffer := make([]byte, 8<<20)
	buffer = buffer[:runtime.Stack(buffer, true)]
	found := map[string]string{}
	for _, stack := range strings.Split(string(buffer), "\n\n")[1:] {
		id, _, _ := strings.Cut(stack, " [")
		found[id] = stack
	}
	return found
}

// strays returns the stacks of goroutines that match ours and are not in known.
func strays(known map[string]string) map[string]string {
	found := stacks()
	maps.DeleteFunc(found, func(id, stack string) bool {
		return known[id] != "" || !ours.MatchString(stack) || strings.Contains(stack, "testing.(*T).Run(")
	})
	return found
}

// noStrays fails the test if a goroutine that it started is still running long after it ended. Call it before registering the
// cleanups that stop the test's goroutines.
func noStrays(t testing.TB) {
	known := stacks() // includes goroutines that have not run yet and so can't be identified
	t.Cleanup(func() {
		if err := awaitNoStrays(known, time.Minute); err != nil {
			t.Error(err)
		}
	})
}

// awaitNoStrays polls, because the runtime does not signal when a goroutine ends.
func awaitNoStrays(known map[string]string, timeout time.Duration) error {
	deadline := time.After(timeout)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		left := strays(known)
		if len(left) == 0 {
			return nil
		}
		select {
		case <-tick.C:
		case <-deadline:
			for _, stack := range left {
				return fmt.Errorf("%d goroutines are left, one of them is\n%s", len(left), stack)
			}
		}
	}
}

func TestStrayGoroutinesAreFound(t *testing.T) {
	noStrays(t)
	stop := make(chan struct{})
	go func() { <-stop }()
	if awaitNoStrays(nil, 20*time.Millisecond) == nil {
		t.Error("a goroutine of a test was left and not found")
	}
	close(stop)

	m := newMesh(t, "ams")
	before := stacks()
	tr := m.start(m.config("ams"))
	if err := awaitNoStrays(before, 20*time.Millisecond); err == nil || !strings.Contains(err.Error(), "quic-go") && !strings.Contains(err.Error(), "transport.(*Transport)") {
		t.Errorf("an open transport was not found: %v", err)
	}
	if err := tr.Close(); err != nil {
		t.Error(err)
	}
	if err := awaitNoStrays(before, time.Minute); err != nil {
		t.Error(err)
	}
}
