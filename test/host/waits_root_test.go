//go:build root

package host

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// checkpoint takes a checkpoint during the script's next pause, and removes it.
func (s *script) checkpoint() {
	s.t.Helper()
	s.during(func() {
		client := s.m.clients[s.m.awaitSettled(s.t, s.pod.Name).Node]
		saved, err := client.CreateCheckpoint(s.t.Context(), s.pod.Name, "")
		require.NoError(s.t, err)
		require.NoError(s.t, client.RemoveCheckpoint(s.t.Context(), saved.Name))
	})
}

// rollBack starts a move during the script's next pause, and cancels it after the dump.
func (s *script) rollBack(to string) {
	s.t.Helper()
	s.during(func() {
		from := s.m.awaitSettled(s.t, s.pod.Name).Node
		met := s.m.meet(s.t, from, "source.dumped", func() {
			_, err := s.m.clients[from].CancelMigration(s.t.Context(), s.pod.Name)
			assert.NoError(s.t, err)
		})
		_, err := s.m.migrate(s.t.Context(), s.t, from, s.pod.Name, to)
		require.True(s.t, met())
		require.Equal(s.t, api.Aborted, api.AsError(err).Code, "%v", err)
	})
}

// timers returns when the kernel's high-resolution timers expire, on the monotonic clock of the script's pod.
func (s *script) timers() (sorted []time.Duration) {
	s.t.Helper()
	pod := s.m.awaitSettled(s.t, s.pod.Name)
	offsets, err := os.ReadFile("/proc/" + s.m.processes(s.t, pod.Node, pod.UID, "*")[0] + "/timens_offsets")
	require.NoError(s.t, err)
	var seconds, nanoseconds time.Duration
	_, err = fmt.Sscanf(string(offsets), "monotonic %d %d", &seconds, &nanoseconds)
	require.NoError(s.t, err)
	list, err := os.ReadFile("/proc/timer_list")
	require.NoError(s.t, err)
	for _, match := range regexp.MustCompile(`expires at (\d+)-`).FindAllSubmatch(list, -1) {
		at, err := strconv.ParseInt(string(match[1]), 10, 64)
		require.NoError(s.t, err)
		sorted = append(sorted, time.Duration(at)+seconds*time.Second+nanoseconds)
	}
	slices.Sort(sorted)
	return sorted
}

// deadline is when one of the long waits of waits.py ends.
type deadline struct {
	name string
	at   time.Duration
}

// awaitTimers waits until each deadline has a timer that expires no earlier, and at most late after it. It returns those timers.
func (s *script) awaitTimers(want []deadline, late time.Duration) (found []deadline) {
	s.t.Helper()
	eventually(s.t, "every wait has its timer", func() error {
		found = nil
		timers := s.timers()
		for _, d := range want {
			i, _ := slices.BinarySearch(timers, d.at)
			if i == len(timers) || timers[i] > d.at+late {
				return fmt.Errorf("%s has no timer within %v after %v; the nearest are %v", d.name, late, d.at, timers[i-1:min(i+1, len(timers))])
			}
			found = append(found, deadline{d.name, timers[i]})
		}
		return nil
	})
	return found
}

// The script sees that no call ends. The kernel's timers show that each will end when it would have.
func TestSleepingCallsContinue(t *testing.T) {
	m := begin(t)
	s := m.script(t, "ams", scriptPod("waits"))
	var deadlines []deadline
	s.during(func() {
		for _, match := range regexp.MustCompile(`DEADLINE (\d+) (.*)`).FindAllStringSubmatch(s.await("PAUSED 1\n"), -1) {
			at, err := strconv.ParseInt(match[1], 10, 64)
			require.NoError(t, err)
			deadlines = append(deadlines, deadline{match[2], time.Duration(at)})
		}
		require.Len(t, deadlines, 14)
		deadlines = s.awaitTimers(deadlines, 10*time.Minute)
	})
	start := time.Now()
	s.checkpoint()
	s.move("fra", api.MoveOptions{})
	s.rollBack("ams")
	s.move("nyc", api.MoveOptions{Mode: "post-copy"})
	// A wait that had started again in one of the moves would be later than this.
	late := time.Since(start) / 4
	s.finish()
	for i, d := range s.awaitTimers(deadlines, late) {
		t.Logf("%s ends %v later", d.name, d.at-deadlines[i].at)
	}
}
