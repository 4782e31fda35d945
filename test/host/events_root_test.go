//go:build root

package host

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// troubled has a container that runs out of memory once, and one that fails its liveness probe once.
const troubled = `
apiVersion: v1
kind: Pod
metadata: {name: troubled}
spec:
  terminationGracePeriodSeconds: 0
  volumes: [{name: marks, emptyDir: {}}]
  containers:
  - name: greedy
    image: python
    command: [python3, -S, -c, "import os, time\nif not os.path.exists('/marks/greedy'): os.mkdir('/marks/greedy'); b'x' * 2**28\ntime.sleep(3600)"]
    resources: {limits: {memory: 32Mi}}
    volumeMounts: [{name: marks, mountPath: /marks}]
  - name: stuck
    image: python
    command: [python3, -S, -c, "import time; time.sleep(3600)"]
    livenessProbe:
      exec:
        command:
        - python3
        - -Sc
        - | # fails until the container has restarted
          import os
          started = open('/proc/1/stat').read().split()[21]
          if not os.path.islink('/marks/stuck'): os.symlink(started, '/marks/stuck')
          os._exit(os.readlink('/marks/stuck') == started)
      periodSeconds: 1
      timeoutSeconds: 60
      failureThreshold: 1
    volumeMounts: [{name: marks, mountPath: /marks}]
`

// batchJob restarts no container. Three exit at once, and the last when it is told to.
const batchJob = `
apiVersion: v1
kind: Pod
metadata: {name: batch}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  volumes: [{name: marks, emptyDir: {}}]
  containers:
  - {name: done, image: python, command: [python3, -S, -c, pass]}
  - {name: broken, image: python, command: [python3, -S, -c, "raise SystemExit(3)"]}
  - {name: greedy, image: python, command: [python3, -S, -c, "b'x' * 2**28"], resources: {limits: {memory: 32Mi}}}
  - name: last
    image: python
    command: [python3, -S, -c, "import os, time\nwhile not os.path.exists('/marks/end'): time.sleep(0.1)"]
    volumeMounts: [{name: marks, mountPath: /marks}]
`

// followEvents runs drover events -f at a site until the test ends. await reads its output up to the next line with a text.
func (m *mesh) followEvents(t *testing.T, site string, since time.Time) (await func(text string)) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cmd := m.Exec(ctx, site, "drover", "events", "-f", "--since", since.Format(time.RFC3339Nano))
	cmd.Stderr = t.Output()
	stdout, err := cmd.StdoutPipe()
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // it was killed
	})
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	lines := bufio.NewScanner(stdout)
	return func(text string) {
		t.Helper()
		defer time.AfterFunc(patience, cancel).Stop()
		for lines.Scan() {
			if strings.Contains(lines.Text(), text) {
				return
			}
		}
		t.Fatalf("drover events -f did not print %q", text)
	}
}

// awaitEvents waits until drover events at a site has exactly one event for each wanted "Reason object: start of the message".
func (m *mesh) awaitEvents(t *testing.T, site string, since time.Time, wanted ...string) {
	t.Helper()
	eventually(t, "the events are listed at "+site, func() error {
		stdout, stderr, _ := m.drover(t, site, "events", "--since", since.Format(time.RFC3339Nano), "--limit", "0", "-o", "json")
		var list struct {
			Events []struct{ Reason, Name, Message string }
		}
		if err := json.Unmarshal([]byte(stdout), &list); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		var lines []string
		for _, e := range list.Events {
			lines = append(lines, e.Reason+" "+e.Name+": "+e.Message)
		}
		for _, want := range wanted {
			if n := len(slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !strings.HasPrefix(line, want) })); n != 1 {
				return fmt.Errorf("%d events start with %q:\n%s", n, want, strings.Join(lines, "\n"))
			}
		}
		return nil
	})
}

func TestHistoryOutlivesThePodAndTheAgents(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	began := time.Now()
	m.run(t, "ams", []byte(troubled))
	wanted := []string{
		"Created troubled", "OOMKilled troubled: container greedy ran out of memory",
		"Unhealthy troubled: container stuck failed its liveness probe", "Restarted troubled: container stuck exited with code 137",
	}
	m.awaitEvents(t, "nyc", began, wanted...)
	m.awaitSettled(t, "troubled")
	report, err := m.migrate(t.Context(), t, "nyc", "troubled", "fra")
	require.NoError(t, err)
	require.Regexp(t, `(?s)\nEvents:.* OOMKilled .* MoveStarted `, m.do(t, "ams", "pod", "describe", "troubled"))
	move := m.do(t, "nyc", "migration", "get", report.ID, "-o", "json")
	require.Regexp(t, `(?s)Outcome: +succeeded\n.*Downtime: .*\nfreeze +ams +\+.*\nROUND .*\n1 `, m.do(t, "nyc", "migration", "get", report.ID))
	m.do(t, "nyc", "pod", "rm", "troubled")
	wanted = append(wanted, "MoveStarted troubled", "MoveStep troubled: freeze", "MoveSucceeded troubled: moved to fra: downtime", "Removed troubled")
	m.awaitEvents(t, "nyc", began, wanted...)

	m.kill(t, "ams", "fra", "nyc")
	m.awaitEvents(t, "fra", began, append(wanted, "AgentStarted ams", "AgentStarted fra", "AgentStarted nyc")...)
	m.awaitWhole(t)
	require.Equal(t, move, m.do(t, "fra", "migration", "get", report.ID, "-o", "json"))
	require.Contains(t, m.do(t, "fra", "events", "--pod", "troubled"), "OOMKilled")
}

// Neither a move nor a new agent reports an exit again. A follower at a third site continues when its own agent is killed.
func TestFinalExitsAreReportedOnceAndFollowed(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	began := time.Now()
	awaitLine := m.followEvents(t, "nyc", began)
	m.run(t, "ams", []byte(batchJob))
	wanted := []string{"Completed batch: container done", "Failed batch: container broken exited with code 3", "OOMKilled batch: container greedy"}
	m.awaitEvents(t, "nyc", began, wanted...)
	awaitLine("container broken exited with code 3; not restarted")
	_, err := m.migrate(t.Context(), t, "nyc", "batch", "fra")
	require.NoError(t, err)
	awaitLine("moved to fra")

	m.kill(t, "fra", "nyc")
	m.awaitEvents(t, "ams", began, "AgentStarted fra", "AgentStarted nyc")
	m.awaitWhole(t)
	// The container's exit may kill this command, so its exit code says nothing.
	_, stderr, _ := m.drover(t, "fra", "pod", "exec", "batch", "-c", "last", "--", "python3", "-S", "-c", "open('/marks/end', 'w')")
	t.Log(stderr)
	awaitLine("container last exited with code 0")
	m.awaitEvents(t, "nyc", began, append(wanted, "Completed batch: container last")...)
	m.removeOnly(t, "fra", "batch") // the cleanup would wait for it to run
}
