//go:build root

package host

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// redisCallerPod has 8 MiB of files, and keeps calling the address that is appended.
const redisCallerPod = `
apiVersion: v1
kind: Pod
metadata: {name: caller}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: python
    readinessProbe: {tcpSocket: {port: 1}, periodSeconds: 1}
    command:
    - python3
    - -Sc
    - |
      import socket, sys, time
      open('/file', 'wb').write(b'x' * (8 << 20))
      s = socket.create_connection((sys.argv[1], 6379))
      while True: s.send(b'PING\r\n'); s.recv(64); time.sleep(0.1)
    - `

func TestTopologyShowsTrafficAndLinksAcrossAMove(t *testing.T) {
	m := begin(t)
	m.loadPython(t)
	redis, counter := m.redis(t, "ams", 24<<20)
	m.run(t, "nyc", []byte(redisCallerPod+redis.Address))
	m.awaitOutput(t, "fra", `caller +nyc +redis +ams +[\d.]+ ms +[\d.]+ \w+/s`, "topology", "caller")

	m.slow(t, "ams", "fra", 40_000_000)
	_, err := m.migrate(t.Context(), t, "ams", "redis", "fra")
	require.NoError(t, err)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		seen, err := m.clients["nyc"].GetTopology(t.Context(), &droverv1.GetTopologyRequest{})
		require.NoError(c, err)
		require.Empty(c, seen.GetMissing())
		require.Len(c, seen.GetLinks(), 3)
		require.False(c, slices.ContainsFunc(seen.GetLinks(), func(l *droverv1.NodeLink) bool { return l.GetRttMs() == 0 || l.GetEstimated() }))
		require.Positive(c, seen.GetLinks()[0].GetRateAb())
		var pairs []string
		for _, f := range seen.GetTraffic() {
			pairs = append(pairs, f.GetPod()+"@"+f.GetNode()+" "+f.GetPeer()+"@"+f.GetPeerNode())
		}
		require.ElementsMatch(c, []string{"caller@nyc redis@fra", "redis@fra @ams"}, pairs, "the probe is no client")
		require.Len(c, seen.GetPods(), 2)
		require.Greater(c, seen.GetPods()[1].GetStateBytes(), int64(16<<20))
	}, time.Minute, time.Second)
	t.Log("\n" + m.do(t, "fra", "topology", "-o", "wide"))
	m.requireRefused(t, "fra", []string{"topology", "absent"}, 3, "no pod is named")
	m.requireUnharmed(t, counter)
}
