//go:build root

package host

import (
	"bytes"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// remediesPod has a container for each of these groups of remedies.py.
func remediesPod(groups ...string) []byte {
	var containers []string
	for _, group := range groups {
		containers = append(containers, fmt.Sprintf(`{name: %s, image: python, command: [python3, -B, /scripts/remedies.py, %[1]s],
			securityContext: {capabilities: {add: [SYS_ADMIN, NET_RAW, WAKE_ALARM]}, seccompProfile: {type: Unconfined}},
			volumeMounts: [{name: disk, mountPath: /disk}, {name: marked, mountPath: /marked}]}`, group))
	}
	return fmt.Appendf(nil, `{apiVersion: v1, kind: Pod, metadata: {name: remedies}, spec: {
		restartPolicy: Never, terminationGracePeriodSeconds: 0, securityContext: {sysctls: [{name: kernel.shm_rmid_forced, value: "1"}]},
		volumes: [{name: disk, emptyDir: {}}, {name: marked, emptyDir: {}}], containers: [%s]}}`, strings.Join(containers, ", "))
}

// assertFindings checks that preflight reports what remedies.py expects in its first pause, and what these patterns match.
func (s *script) assertFindings(patterns ...string) {
	s.t.Helper()
	expected := regexp.MustCompile(`EXPECT (.*)`).FindAllStringSubmatch(s.await("PAUSED 1\n"), -1)
	require.NotEmpty(s.t, expected)
	for _, match := range expected {
		patterns = append(patterns, match[1])
	}
	found := s.m.preflight(s.t, "ams", s.pod.Name, "fra")
	lines := found.Warnings
	for _, r := range found.Refusals {
		lines = append(lines, fmt.Sprintf("%s %s (%s)", r.Name, r.Reason, r.Cure))
	}
	for _, pattern := range patterns {
		assert.Regexp(s.t, pattern, strings.Join(lines, "\n"))
	}
}

// configure runs shell commands in the pod's network and IPC namespaces.
func (s *script) configure(commands string) {
	s.t.Helper()
	pod := s.m.awaitSettled(s.t, s.pod.Name)
	pid := s.m.processes(s.t, pod.Node, pod.UID, "*")[0]
	out, err := exec.CommandContext(s.t.Context(), "nsenter", "--net", "--ipc", "--target", pid, "sh", "-exc", commands).CombinedOutput()
	require.NoError(s.t, err, "%s", out)
}

// networkSetup returns the commands that add or delete an address, a route and a routing rule.
func networkSetup(verb string) string {
	return fmt.Sprintf("ip address %s 192.0.2.1/32 dev lo; ip route %[1]s 198.51.100.0/24 dev lo table 7; ip rule %[1]s priority 9 table 7;", verb)
}

func TestAPodMovesAfterTheRemediesOfItsFindings(t *testing.T) {
	const again, addQdisc = ".*add it again after the move", "tc qdisc add dev lo root pfifo;"
	s := begin(t).script(t, "ams", remediesPod("main", "sidecar"))
	s.during(func() {
		s.configure(networkSetup("add") + addQdisc)
		s.assertFindings("192.0.2.1"+again, "a route to 198.51.100.0/24"+again, "a routing rule"+again, "a queueing discipline"+again)
		s.configure(networkSetup("delete"))
	})
	warnings := s.move("fra", api.MoveOptions{}).Warnings.List()
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "a queueing discipline")
	s.during(func() {
		s.configure(networkSetup("add") + addQdisc + "ip route get 198.51.100.1 from 192.0.2.1 | grep 'table 7'")
	})
	s.finish()
}

func TestAServerWithASlowClientMovesWithoutFastOpen(t *testing.T) {
	s := begin(t).script(t, "ams", remediesPod("fast-open"))
	s.configure("echo 3 >/proc/sys/net/ipv4/tcp_fastopen")
	s.during(func() { s.assertFindings() })
	require.Empty(t, s.move("fra", api.MoveOptions{}).Warnings)
	s.finish()
}

func TestAPodMovesWithItsFindingsAccepted(t *testing.T) {
	s := begin(t).script(t, "ams", remediesPod("harms"))
	s.during(func() {
		s.assertFindings()
		s.configure(networkSetup("add") + "echo 0 >/proc/sys/kernel/shm_rmid_forced")
	})
	s.moveAccepting("fra", "landlock", "zerocopy", "thread-directory", "network-setup", "sqlite", "dovecot", "samba", "birth-time")
	s.finish()
}

func TestALogFollowerKeepsItsFileAfterTheRemedy(t *testing.T) {
	m := begin(t)
	m.script(t, "ams", remediesPod("follower")).assertFindings()
	kept := bytes.Replace(remediesPod("follower"), []byte("name: remedies"), []byte("name: kept, annotations: {storage.drover.dev/file-identity: keep}"), 1)
	s := m.script(t, "ams", kept)
	s.during(func() {})
	require.NotContains(t, s.move("fra", api.MoveOptions{}).Warnings, "inode number")
	s.finish()
}

func TestAPodMovesAfterTheRestartThatItsFindingsRecommend(t *testing.T) {
	m := begin(t)
	s := m.script(t, "ams", []byte(`{apiVersion: v1, kind: Pod, metadata: {name: leftovers}, spec: {
		terminationGracePeriodSeconds: 0, volumes: [{name: disk, emptyDir: {}}],
		containers: [{name: main, image: python, command: [python3, -B, /scripts/leftovers.py], volumeMounts: [{name: disk, mountPath: /disk}],
			securityContext: {capabilities: {add: [SYS_ADMIN]}, seccompProfile: {type: Unconfined}}}]}}`))
	s.assertFindings()
	m.do(t, "ams", "pod", "stop", s.pod.Name)
	m.do(t, "ams", "pod", "start", s.pod.Name)
	s.await("START 2\n")
	require.Empty(t, s.move("fra", api.MoveOptions{}).Warnings)
	s.finish()
}

func TestAThreadHasItsOwnUmaskAgainAfterARestart(t *testing.T) {
	m := begin(t)
	s := m.script(t, "ams", remediesPod("umask"))
	s.during(func() { s.assertFindings() })
	s.move("fra", api.MoveOptions{})
	s.await("UMASK shared at start 1\n")
	m.do(t, "ams", "pod", "stop", s.pod.Name)
	m.do(t, "ams", "pod", "start", s.pod.Name)
	s.await("UMASK own at start 2\n")
}
