//go:build root

package host

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/test/internal/testlab"
	"github.com/drover-mesh/drover/test/wan"
)

// thinMesh has the servers ams, fra and nyc, and the plain node sin.
type thinMesh struct {
	*mesh
	link wan.Change
}

// onThinLinks runs a test for each kind of link.
func onThinLinks(t *testing.T, name string, test func(*testing.T, thinMesh)) {
	for kind, link := range map[string]string{"1mbit": "rate=1mbit delay=20ms", "lte": "lte", "satellite": "satellite"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			test(t, startThinMesh(t, name+kind[:3], link))
		})
	}
}

// startThinMesh sets the lease that the manual asks for on such links. They are wide until narrow is called.
func startThinMesh(t *testing.T, name, link string) thinMesh {
	change, err := wan.ParseChange(strings.Fields(link))
	require.NoError(t, err)
	m := &mesh{name: testlab.Name(name), sites: 4, lease: max(state.DefaultLease, quorum.SafeLease(2**change.Delay))}
	t.Cleanup(func() {
		if t.Failed() {
			m.keepLogs()
		}
		require.NoError(t, m.end())
	})
	m.start(t)
	m.awaitWhole(t)
	return thinMesh{m, change}
}

func (m thinMesh) narrow(t *testing.T) {
	for i, a := range m.Sites() {
		for _, b := range m.Sites()[:i] {
			require.NoError(t, m.WAN().Set(t.Context(), b.Name, a.Name, m.link))
		}
	}
}

// applyLargest stores a ConfigMap of noise that is as large as an object can be.
func (m thinMesh) applyLargest(t *testing.T, site, name string) {
	m.applyNoise(t, site, "ConfigMap", name, state.MaxObject-200)
}

func (m thinMesh) applyNoise(t *testing.T, site, kind, name string, size int) {
	m.do(t, site, "apply", "-f", m.noise(t, site, kind, name, size))
}

// noise returns the path of a manifest that does not compress.
func (m thinMesh) noise(t *testing.T, site, kind, name string, size int) string {
	noise := make([]byte, size*3/4)
	_, _ = rand.Read(noise)
	text := fmt.Sprintf(`{"apiVersion":"v1","kind":%q,"metadata":{"name":%q},"data":{"k":%q}}`, kind, name, base64.StdEncoding.EncodeToString(noise))
	return m.file(t, site, "large.json", []byte(text))
}

// carried returns the bytes that have arrived from a site, and at it.
func (m thinMesh) carried(t *testing.T, site string) (from, to float64) {
	links, err := m.WAN().Links(t.Context())
	require.NoError(t, err)
	for _, l := range links {
		if l.From == site {
			from += float64(l.Counters.Delivered.Bytes)
		} else if l.To == site {
			to += float64(l.Counters.Delivered.Bytes)
		}
	}
	return from, to
}

// metrics returns those of a site, without the labels that all have.
func (m thinMesh) metrics(t *testing.T, site string) string {
	text := string(httpGet(t, m.forwardMetrics(t, site), "/metrics"))
	return strings.ReplaceAll(text, fmt.Sprintf("{node=%q,site=%[1]q}", site), "")
}

func TestLargestObjectCrossesThinLinks(t *testing.T) {
	onThinLinks(t, "thin", func(t *testing.T, m thinMesh) {
		const leased = `{apiVersion: v1, kind: Pod, metadata: {name: at-SITE, annotations: {drover.dev/failover: restart}},
  spec: {containers: [{name: redis, image: redis, command: [redis-server]}]}}`
		for _, site := range m.Sites() {
			m.run(t, site.Name, []byte(strings.ReplaceAll(leased, "SITE", site.Name)))
		}
		m.narrow(t)
		before, _ := m.carried(t, "sin")
		start := time.Now()
		m.applyLargest(t, "sin", "from-plain")
		after, _ := m.carried(t, "sin")
		t.Logf("the plain node's apply took %s, and sent %.0f bytes", time.Since(start), after-before)
		assert.Less(t, after-before, 2*state.MaxObject*4/3.0, "it is sent once, in base64")
		m.applyLargest(t, "fra", "from-server")
		m.applyNoise(t, "sin", "Secret", "sealed-by-a-server", state.MaxObject*2/3)
		m.do(t, "sin", "node", "cordon", "nyc")

		for _, site := range m.Sites() {
			p, err := m.clients[site.Name].GetPod(t.Context(), "at-"+site.Name)
			require.NoError(t, err)
			assert.Equal(t, "Running in epoch 1", fmt.Sprint(p.Phase, " in epoch ", p.Epoch), p.Name)
			log, err := os.ReadFile(m.AgentLog(site.Name))
			require.NoError(t, err)
			assert.Zero(t, strings.Count(string(log), "frozen while this node had no lease"), "freezes at %s", site.Name)
		}

		require.NoError(t, m.StopAgent(t.Context(), "sin"))
		_, before = m.carried(t, "sin")
		require.NoError(t, m.StartAgent(t.Context(), "sin"))
		m.awaitWhole(t)
		m.do(t, "sin", "node", "uncordon", "nyc")
		_, after = m.carried(t, "sin")
		assert.Less(t, after-before, float64(state.MaxObject), "a restarted node continues from its saved state")
	})
}

func TestALogThatDoesNotAdvanceIsShown(t *testing.T) {
	t.Parallel()
	m := startThinMesh(t, "stall", "rate=256kbit delay=20ms")
	status, err := m.clients["ams"].GetStatus(t.Context())
	require.NoError(t, err)
	m.narrow(t)
	apply := m.Exec(t.Context(), status.Leader, "drover", "apply", "-f", m.noise(t, status.Leader, "ConfigMap", "large", state.MaxObject-200))
	require.NoError(t, apply.Start())
	m.awaitOutput(t, "sin", status.Leader+` +NotReady,Stalled`, "node", "ls")
	out, warning, _ := m.drover(t, status.Leader, "status")
	assert.Contains(t, warning, "this node is stalled")
	assert.Contains(t, out, "the Raft log does not advance")
	assert.Contains(t, m.metrics(t, status.Leader), "\ndrover_raft_log_stalled 1\n")
	require.NoError(t, apply.Wait())
	m.awaitOutput(t, status.Leader, status.Leader+` +Ready`, "node", "ls")
	assert.Contains(t, m.metrics(t, status.Leader), "\ndrover_raft_log_stalled 0\n")
}
