//go:build root

package host

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// askerPod keeps asking both of the resolver's addresses for an outside name, and never repeats a query. Once the Service
// "finish" has a name, it waits for all replies.
const askerPod = `
apiVersion: v1
kind: Pod
metadata: {name: asker, labels: {app: asker}}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: python
    command:
    - python3
    - -uSc
    - |
      import select, signal, socket, time
      def find(name):
          try: return socket.getaddrinfo(name, 0, socket.AF_INET)[0][4][0]
          except OSError: return None
      v4, v6 = (socket.socket(f, socket.SOCK_DGRAM) for f in (socket.AF_INET, socket.AF_INET6))
      v4.connect(('169.254.1.53', 53))
      v6.connect(('fd64:726f:7665::53', 53))
      waiting = n = 0
      while True:
          if not find(b'finish.default.svc.cluster.local.'):
              for s in v4, v6: s.send(b'id\1\0\0\1\0\0\0\0\0\0\4slow\4test\0\0\1\0\1')
              waiting, n = waiting + 2, n + 1
              if n == 5: print('asking')
          elif waiting == 0: break
          while ready := select.select([v4, v6], [], [], 0)[0]:
              ready[0].recv(512)
              waiting -= 1
          time.sleep(0.05)
      print('all answered;', find(b'finish'))
      signal.pause()
`

const finishService = `{apiVersion: v1, kind: Service, metadata: {name: finish}, spec: {clusterIP: None, selector: {app: asker}}}`

func TestDNSQueriesInFlightSurviveAMove(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	drover := func(args ...string) string {
		stdout, stderr, exit := m.drover(t, "ams", args...)
		require.Zero(t, exit, "%s%s", stdout, stderr)
		return stdout
	}
	dir := t.TempDir()
	apply := func(name, manifest string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(manifest), 0o600))
		drover("apply", "--wait", "-f", filepath.Join(dir, name))
	}
	awaitLog := func(want string) {
		eventually(t, "the pod prints "+want, func() error {
			if got := drover("pod", "logs", "asker"); !strings.Contains(got, want) {
				return fmt.Errorf("it prints %s", got)
			}
			return nil
		})
	}

	// With a silent upstream, ams replies only after its timeout: during the freeze and after the move.
	var silent net.PacketConn
	require.NoError(t, m.InNetwork("ams", func() (err error) { silent, err = net.ListenPacket("udp4", "127.0.0.1:53"); return err }))
	defer silent.Close()
	m.inSite(t, "ams", "echo nameserver 127.0.0.1 > /etc/resolv.conf")
	defer m.inSite(t, "ams", ": > /etc/resolv.conf")

	apply("pod.yaml", askerPod+"  nodeName: ams\n")
	defer drover("delete", "-f", dir)
	awaitLog("asking")
	_, err := m.migrate(t.Context(), t, "ams", "asker", "fra")
	require.NoError(t, err)
	apply("service.yaml", finishService)
	awaitLog(fmt.Sprint("all answered; ", m.awaitSettled(t, "asker").Address))
}
