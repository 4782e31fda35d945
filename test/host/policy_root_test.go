//go:build root

package host

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

const guardedPolicies = `
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {policyTypes: [Ingress, Egress]}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: in}, spec: {
  podSelector: {matchLabels: {app: server}}, ingress: [{from: [{podSelector: {matchLabels: {app: client}}}]}]}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: out}, spec: {
  egress: [{to: [{podSelector: {matchLabels: {app: server}}}], ports: [{port: 7}, {port: 7, protocol: UDP}]}]}}
`

// guardedPod takes a name, a node and a list of addresses. The server echoes on the ports 7 and 8. The client uses port 7, never
// repeats a datagram, and also tries port 8, which its egress rules deny. The server's ingress rules deny the stranger.
const guardedPod = `
apiVersion: v1
kind: Pod
metadata: {name: %[1]s, labels: {app: %[1]s}}
spec:
  nodeName: %[2]s
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: python
    command:
    - python3
    - -Sc
    - |
      import select, sys, time
      from socket import *
      sys.stdout.reconfigure(line_buffering=True)  # with -u, a line takes two writes, and the log can be read between them
      addresses = '%[3]s'.split()
      def dial(address, kind, port, timeout=None):
          s = socket(AF_INET6 if ':' in address else AF_INET, kind)
          s.settimeout(timeout)
          s.connect((address, port))
          return s
      def knock(port):
          for a in addresses:
              try: dial(a, SOCK_DGRAM, port).send(b'denied'); dial(a, SOCK_STREAM, port, .05); print('BREACH')
              except OSError: pass
      def server():
          tcp = [create_server(('', p), family=AF_INET6, dualstack_ipv6=True) for p in (7, 8)]
          udp, accepted = [socket(AF_INET6, SOCK_DGRAM) for _ in tcp], []
          for s, p in zip(udp, (7, 8)): s.bind(('', p))
          print('round')
          while True:
              for s in select.select(tcp + udp + accepted, [], [])[0]:
                  if s in tcp:
                      accepted.append(s.accept()[0])
                      if len(accepted) > 2: print('BREACH')
                  elif s in udp:
                      data, peer = s.recvfrom(9)
                      if data == b'denied': print('BREACH', peer)
                      else: time.sleep(.05); s.sendto(data, peer)
                  else: s.send(s.recv(9))
      def client():
          conns = [dial(a, kind, 7) for kind in (SOCK_STREAM, SOCK_DGRAM) for a in addresses]
          while True:
              for c in conns: c.send(b'x')
              knock(8)
              for c in conns: assert c.recv(9) == b'x'
              print('round')
      def stranger():
          while True: knock(7); print('round')
      %[1]s()
`

func TestPoliciesHoldWhilePodsMove(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	drover := func(args ...string) string {
		t.Helper()
		stdout, stderr, exit := m.drover(t, "ams", append(args, "-n", "guarded")...)
		require.Zero(t, exit, "%v: %s%s", args, stdout, stderr)
		return stdout
	}
	dir := t.TempDir()
	apply := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name+".yaml"), []byte(text), 0o600))
		drover("apply", "--wait", "--timeout", "1m", "-f", dir)
	}
	rounds := func(pod string) int {
		log := drover("logs", pod)
		require.Empty(t, strings.ReplaceAll(log, "round\n", ""), pod)
		return strings.Count(log, "round")
	}
	goOn := func(after string) {
		t.Helper()
		for _, pod := range []string{"client", "stranger"} {
			enough := rounds(pod) + 3
			require.True(t, waitFor(func() bool { return rounds(pod) >= enough }), "the %s is stuck after %s", pod, after)
		}
		rounds("server")
	}
	move := func(ctx context.Context, pod, to string) error {
		_, err := m.migrate(ctx, t, "ams", pod+".guarded", to)
		return err
	}

	apply("policies", guardedPolicies)
	defer drover("delete", "-f", dir)
	apply("server", fmt.Sprintf(guardedPod, "server", "ams", ""))
	require.True(t, waitFor(func() bool { return rounds("server") > 0 }))
	addresses := strings.Join(m.awaitSettled(t, "server.guarded").Addresses, " ")
	apply("clients", fmt.Sprintf(guardedPod, "client", "fra", addresses)+"---"+fmt.Sprintf(guardedPod, "stranger", "fra", addresses))
	goOn("the start")

	cancelled, cancel := context.WithCancel(t.Context())
	met := m.meet(t, "ams", "source.dumped", func() { cancel(); m.awaitNoMove(t) })
	require.Error(t, move(cancelled, "server", "fra"))
	require.True(t, met())
	require.Equal(t, "ams", m.awaitSettled(t, "server.guarded").Node)
	goOn("a rollback")

	for _, targets := range []map[string]string{{"server": "fra"}, {"client": "nyc"}, {"server": "nyc", "client": "ams"}} {
		var moves errgroup.Group
		for pod, to := range targets {
			moves.Go(func() error { return move(t.Context(), pod, to) })
		}
		require.NoError(t, moves.Wait())
		goOn(fmt.Sprint("moving ", targets))
	}
}
