//go:build hosts

package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// The scripts of test/host check from inside a pod what a move keeps; see harness.py there.
const hostTests = "../host/testdata"

// packScripts writes PATH.tar, a root file system with Python and those scripts.
func packScripts(ctx context.Context, python, path string) error {
	const pack = `mkdir "$2"
		tar --extract --file "$1" --directory "$2" --exclude=./usr/share --exclude={./dev/*,gconv,'*perl*',pydoc_data,'libdb-*','libstdc++*'}
		cp -r "$3" "$2/scripts"
		tar --create --file "$2.tar" --directory "$2" .
		rm -r "$2"`
	return run(ctx, "bash", "-efc", pack, "pack", python, path, hostTests+"/scripts")
}

// scriptPod is a pod that runs some of them. It starts on the first host.
type scriptPod struct {
	*testing.T
	w      *world
	name   string
	pauses int
}

// scriptContainer returns a container that runs a script, with more fields and environment variables.
func scriptContainer(name, script, more string, env ...string) string {
	return fmt.Sprintf(`{name: %s, image: python, command: [python3, -B, /scripts/%s.py], env: [{name: POLL_SECONDS, value: "1"}, %s], %s}`,
		name, script, strings.Join(env, ", "), more)
}

// script starts a pod with more fields in its spec.
func (w *world) script(t *testing.T, name, more string, containers ...string) *scriptPod {
	t.Helper()
	must(t, w.h1, "drover image inspect python >/dev/null 2>&1 || drover image load python /root/python.tar")
	runManifest(t, w.h1, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {restartPolicy: Never, terminationGracePeriodSeconds: 0, containers: [%s], %s}}`,
		name, strings.Join(containers, ", "), more))
	return &scriptPod{T: t, w: w, name: name}
}

// find returns the pod, as its host sees it.
func (s *scriptPod) find() (api.Pod, *guest) {
	s.Helper()
	g := s.w.h1
	if ask[api.Pod](s.T, g, "drover pod get "+s.name).Node != g.name {
		g = s.w.h2
	}
	return ask[api.Pod](s.T, g, "drover pod get "+s.name), g
}

// await waits until all containers have written a line, and returns their output. No check may have failed.
func (s *scriptPod) await(line string) (output string) {
	s.Helper()
	p, g := s.find()
	for _, c := range p.Containers {
		var log string
		eventually(s.T, c.Name+" writes "+line, func() error {
			log = must(s.T, g, "drover pod logs "+s.name+" -c "+c.Name)
			if !strings.Contains(log, line) && !strings.Contains(log, "FINISHED") {
				return errors.New(log)
			}
			return nil
		})
		require.NotContains(s, log, "FAILED ", c.Name)
		require.Contains(s, log, line, c.Name)
		output += log
	}
	return output
}

// during runs a command in the scripts' next pause.
func (s *scriptPod) during(command string) {
	s.Helper()
	s.pauses++
	s.await(fmt.Sprint("PAUSED ", s.pauses))
	must(s.T, s.w.h1, command)
	p, g := s.find()
	must(s.T, g, fmt.Sprintf("touch /proc/%d/root/dev/shm/resume-%d", p.Containers[0].PID, s.pauses))
}

func (s *scriptPod) checkpoint() {
	s.Helper()
	s.during("drover checkpoint create " + s.name + " --name passing; drover checkpoint rm passing")
}

func (s *scriptPod) move(to, mode string) {
	s.Helper()
	s.during("drover migrate " + s.name + " --downtime-budget 30s --to " + to + " --mode " + mode)
}

func (s *scriptPod) finish() {
	s.Helper()
	s.await("FINISHED")
	must(s.T, s.w.h1, "drover pod rm "+s.name)
}

// timers returns when the kernel's timers expire, on the pod's monotonic clock.
func (s *scriptPod) timers() (sorted []time.Duration) {
	s.Helper()
	p, g := s.find()
	list := must(s.T, g, fmt.Sprintf("cat /proc/%d/timens_offsets /proc/timer_list", p.Containers[0].PID))
	var seconds, nanoseconds time.Duration
	_, err := fmt.Sscanf(list, "monotonic %d %d", &seconds, &nanoseconds)
	require.NoError(s, err)
	for _, at := range durations(s.T, `expires at (\d+)-`, list) {
		sorted = append(sorted, at+seconds*time.Second+nanoseconds)
	}
	slices.Sort(sorted)
	return sorted
}

// timersFor returns the timer of each deadline. The script's deadlines are 1000 seconds apart.
func (s *scriptPod) timersFor(deadlines []time.Duration) (found []time.Duration) {
	s.Helper()
	timers := s.timers()
	for _, d := range deadlines {
		i, _ := slices.BinarySearch(timers, d)
		require.Less(s, i, len(timers))
		require.Less(s, timers[i]-d, 500*time.Second, "no timer for the wait until %v", d)
		found = append(found, timers[i])
	}
	return found
}

func durations(t *testing.T, pattern, text string) (all []time.Duration) {
	t.Helper()
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		n, err := strconv.ParseInt(match[1], 10, 64)
		require.NoError(t, err)
		all = append(all, time.Duration(n))
	}
	return all
}

// keepWaits is TestSleepingCallsContinue of test/host.
func (w *world) keepWaits(t *testing.T) {
	s := w.script(t, "waits", "", scriptContainer("main", "waits", ""))
	output := s.await("PAUSED 1")
	deadlines, polls := durations(t, `DEADLINE (\d+)`, output), durations(t, `DEADLINE (\d+) poll`, output)
	require.Len(t, deadlines, 14)
	start := time.Now()
	s.during("true")
	s.checkpoint()
	s.move("h2", "pre-copy")
	s.checkpoint()
	late := time.Since(start) / slowdown // a wait that starts again in the last move ends later than this
	s.move("h1", "post-copy")
	s.await("FINISHED")
	for i, at := range s.timersFor(deadlines) {
		limit := late / 10
		if slices.Contains(polls, deadlines[i]) { // poll is ppoll here, and each pause extends its timeout, as on amd64
			limit = late
		}
		t.Logf("the wait until %v ends %v later, of at most %v", deadlines[i], at-deadlines[i], limit)
		require.Less(t, at-deadlines[i], limit)
	}
	s.finish()
}

// keepTaskState is TestSocketsTerminalsAndEventsAreKept of test/host.
func (w *world) keepTaskState(t *testing.T) {
	s := w.script(t, "task-state", "",
		scriptContainer("sockets", "socket_state", "securityContext: {capabilities: {add: [NET_RAW, NET_ADMIN]}}"),
		scriptContainer("terminals", "terminals", ""), scriptContainer("events", "events", ""), scriptContainer("interrupts", "interrupts", ""))
	s.checkpoint()
	s.move("h2", "pre-copy")
	s.move("h1", "stop-copy")
	s.finish()
}

// keepValues is TestAMoveChangesOnlyTheDocumentedValues of test/host.
func (w *world) keepValues(t *testing.T) {
	list, err := os.ReadFile(hostTests + "/may-change.txt")
	require.NoError(t, err)
	names := strings.Fields(regexp.MustCompile(`(?m)^#.*`).ReplaceAllString(string(list), ""))
	env := fmt.Sprintf("{name: MAY_CHANGE, value: %q}", strings.Join(names, " "))
	s := w.script(t, "probe", `securityContext: {sysctls: [{name: kernel.msgmax, value: "20000"}, {name: net.ipv4.tcp_keepalive_time, value: "77"}]}`,
		scriptContainer("root", "probe", "securityContext: {capabilities: {add: [SYS_ADMIN, SYS_NICE, IPC_LOCK]}, seccompProfile: {type: Unconfined}}", env),
		scriptContainer("user", "probe", "securityContext: {runAsUser: 1000, runAsGroup: 2000}", env))
	s.during("true")
	s.move("h2", "pre-copy")
	s.move("h1", "stop-copy")
	s.finish()
}
