// Package drivertest is the conformance suite for pod drivers. It runs real containers and CRIU, so it needs root.
package drivertest

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/state"
)

// Node is a node without pods, for one test.
type Node interface {
	// Open returns the node's driver, as an agent that has just started would get it.
	Open() driver.Driver
	// Start runs a pod at epoch 1, in whatever way this kind of pod is started, and removes it when the test ends. The image
	// named "shell" must have a POSIX shell at /bin/sh. Start returns when the containers run.
	Start(manifest string) (p state.Pod, netns string)
}

// manifest is the pod of every test. Its app counts in memory and appends the count to a file, without ever forking.
const manifest = `
apiVersion: v1
kind: Pod
metadata:
  name: counter
  annotations: {drover.dev/migration-mode: stop-copy, drover.dev/downtime-budget: 50ms}
spec:
  initContainers:
  - {name: init, image: shell, command: [/bin/sh, -c, "echo once >> /data/init"], volumeMounts: [{name: data, mountPath: /data}]}
  containers:
  - name: app
    image: shell
    command:
    - /bin/sh
    - -c
    - |
      echo root > /file; echo claim > /claim/file; echo memory > /memory/file; echo started
      n=0
      while :; do i=0; while [ $i -lt 500 ]; do i=$((i + 1)); done; n=$((n + 1)); echo $n >> /data/count; done
    resources: {limits: {cpu: 200m, memory: 64Mi}}
    volumeMounts: [{name: data, mountPath: /data}, {name: claim, mountPath: /claim}, {name: memory, mountPath: /memory}]
  - {name: sidecar, image: shell, command: [/bin/sh, -c, "while :; do :; done"], resources: {limits: {cpu: 100m}}}
  volumes:
  - {name: data, emptyDir: {}}
  - {name: memory, emptyDir: {medium: Memory}}
  - {name: claim, persistentVolumeClaim: {claimName: tables}}
`

// timeout bounds every wait. A busy machine is many times slower than an idle one.
const timeout = 2 * time.Minute

const pollInterval = 5 * time.Millisecond

// Run checks that a driver keeps the contract of package driver.
func Run(t *testing.T, newNode func(*testing.T) Node) {
	t.Run("an absent pod is not found", func(t *testing.T) { testAbsent(t, newNode(t).Open()) })
	for _, test := range []struct {
		name string
		run  func(*subject)
	}{
		{"a restarted agent finds the pod", testInventory},
		{"the layout describes the running containers", testLayout},
		{"the directories hold what the pod writes", testFiles},
		{"freeze stops the pod and thaw resumes it", testFreeze},
		{"a thaw does not resume a fenced pod", testFence},
		{"limits can be lowered, lifted and applied again", testLimits},
		{"a frozen pod is killed and removed", testRemove},
		{"a dumped pod is restored", testRestore},
		{"a restore can be staged early", testEarlyRestore},
		{"a cancelled restore can be repeated", testRepeatedRestore},
	} {
		t.Run(test.name, func(t *testing.T) {
			node := newNode(t)
			s := &subject{T: t, node: node, driver: node.Open()}
			s.pod, s.netns = node.Start(manifest)
			s.awaitProgress()
			test.run(s)
		})
	}
}

// subject is a running pod under test.
type subject struct {
	*testing.T
	node   Node
	driver driver.Driver
	pod    state.Pod
	netns  string
}

// dir returns the path of one of the pod's directories.
func (s *subject) dir(name string) string {
	dirs, err := s.driver.Dirs(s.pod)
	require.NoError(s, err)
	for _, d := range dirs {
		if d.Name == name {
			return d.Path
		}
	}
	require.FailNow(s, "the pod has no directory "+name)
	return ""
}

func (s *subject) read(elem ...string) string {
	content, err := os.ReadFile(filepath.Join(elem...))
	require.NoError(s, err)
	return strings.TrimSpace(string(content))
}

// count returns how far the app has counted, and checks that it has never started again.
func (s *subject) count() int {
	content, _ := os.ReadFile(filepath.Join(s.dir("volume/data"), "count")) // missing until the first count
	lines := strings.Split(string(content), "\n")
	lines = lines[:len(lines)-1]
	for i, line := range lines {
		require.Equal(s, strconv.Itoa(i+1), line, "the app has lost its memory")
	}
	return len(lines)
}

// awaitProgress returns when the app has counted further.
func (s *subject) awaitProgress() {
	before, tick, deadline := s.count(), time.NewTicker(pollInterval), time.Now().Add(timeout)
	defer tick.Stop()
	for s.count() < before+2 {
		require.True(s, (<-tick.C).Before(deadline), "the pod does not run")
	}
}

func (s *subject) requireStatus(phase driver.Phase, live bool) {
	s.Helper()
	status, err := s.driver.Status(s.pod.UID)
	require.NoError(s, err)
	require.Equal(s, driver.Status{Phase: phase, Live: live}, status)
}

func (s *subject) layout() driver.Layout {
	l, err := s.driver.Layout(s.pod.UID)
	require.NoError(s, err)
	return l
}

// twice checks that an operation succeeds and is idempotent.
func twice(t testing.TB, do func() error) {
	t.Helper()
	require.NoError(t, do())
	require.NoError(t, do(), "the second call")
}
