//go:build root

package host

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// restoreCheckpoint replaces the pod with a new checkpoint of it during its next pause.
func (s *script) restoreCheckpoint(to string) {
	s.t.Helper()
	s.during(func() {
		s.m.do(s.t, "ams", "checkpoint", "create", s.pod.Name, "--name", s.pod.Name)
		defer s.m.do(s.t, "ams", "checkpoint", "rm", s.pod.Name)
		s.m.do(s.t, "ams", "checkpoint", "restore", s.pod.Name, "--to", to)
	})
}

// requireRefused checks, during the pod's next pause, that exactly these findings keep it from moving.
func (s *script) requireRefused(to string, findings ...string) {
	s.t.Helper()
	s.during(func() {
		var found api.Preflight
		stdout, stderr, _ := s.m.drover(s.t, "ams", "migrate", s.pod.Name, "--to", to, "--dry-run", "-o", "json")
		require.NoError(s.t, json.Unmarshal([]byte(stdout), &found), stderr)
		var names []string
		for _, r := range found.Refusals {
			s.t.Log(r.Reason)
			names = append(names, r.Name)
		}
		require.ElementsMatch(s.t, findings, names)
		s.m.do(s.t, "ams", "migrate", s.pod.Name, "--to", to, "--dry-run", "--accept", strings.Join(findings, ","))
	})
}

// moveAccepting moves the pod during its next pause, and checks that each accepted finding has become a warning.
func (s *script) moveAccepting(to string, findings ...string) {
	s.t.Helper()
	s.during(func() {
		out := s.m.do(s.t, "ams", "migrate", s.pod.Name, "--to", to, "--accept", strings.Join(findings, ","))
		for _, name := range findings {
			require.Contains(s.t, out, "(accepted: "+name+")")
		}
	})
}

func TestLocksOnMappedFilesStayHeld(t *testing.T) {
	m := begin(t)
	s := m.script(t, "ams", []byte(`{apiVersion: v1, kind: Pod, metadata: {name: locks}, spec: {
		restartPolicy: Never, terminationGracePeriodSeconds: 0, volumes: [{name: disk, emptyDir: {}}],
		containers: [{name: main, image: python, command: [python3, -B, /scripts/locks.py], volumeMounts: [{name: disk, mountPath: /disk}]}]}}`))
	require.Empty(t, s.move("fra", api.MoveOptions{}).Warnings)
	s.restoreCheckpoint("fra")
	s.during(func() { m.refused(t, "move.drover.dev/accept: write-lease", "ams", "checkpoint", "create", "locks") })
	s.requireRefused("ams", "mapped-lock", "write-lease")
	s.moveAccepting("ams", "mapped-lock", "write-lease")
	s.finish()
}

func TestMountsKeepTheirReplacedSources(t *testing.T) {
	const whole = "{name: disk, mountPath: /disk}, {name: memory, mountPath: /memory}"
	mounts := []string{whole}
	for _, volume := range []string{"disk", "memory"} {
		for _, name := range []string{"replaced", "deleted", "renamed", "directory", "removed"} {
			mounts = append(mounts, fmt.Sprintf("{name: %s, mountPath: /%[1]s-%s, subPath: %[2]s}", volume, name))
		}
		mounts = append(mounts, fmt.Sprintf("{name: %s, mountPath: /%[1]s-again, subPath: replaced}", volume))
	}
	m := begin(t)
	s := m.script(t, "ams", fmt.Appendf(nil, `{apiVersion: v1, kind: Pod, metadata: {name: mounts}, spec: {
		restartPolicy: Never, terminationGracePeriodSeconds: 0, volumes: [{name: disk, emptyDir: {}}, {name: memory, emptyDir: {medium: Memory}}],
		initContainers: [{name: create, image: python, command: [python3, -B, /scripts/mounts.py, create], volumeMounts: [%s]}],
		containers: [{name: main, image: python, command: [python3, -B, /scripts/mounts.py], volumeMounts: [%s]}]}}`, whole, strings.Join(mounts, ", ")))
	require.Empty(t, s.move("fra", api.MoveOptions{}).Warnings)
	s.restoreCheckpoint("fra")
	s.requireRefused("ams", "replaced-mount")
	s.moveAccepting("ams", "replaced-mount")
	s.finish()
}
