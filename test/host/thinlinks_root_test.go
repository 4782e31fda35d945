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

// onThinLinks runs a test for each kind of link, with the lease that the manual asks for there.
func onThinLinks(t *testing.T, name string, test func(*testing.T, thinMesh)) {
	for kind, link := range map[string]string{"1mbit": "rate=1mbit delay=20ms", "lte": "lte", "satellite": "satellite"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			change, err := wan.ParseChange(strings.Fields(link))
			require.NoError(t, err)
			m := &mesh{name: testlab.Name(name + kind[:3]), sites: 4, lease: max(state.DefaultLease, quorum.SafeLease(2**change.Delay))}
			t.Cleanup(func() {
				if t.Failed() {
					m.keepLogs()
				}
				require.NoError(t, m.end())
			})
			m.start(t)
			m.awaitWhole(t)
			test(t, thinMesh{m, change})
		})
	}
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
	noise := make([]byte, size*3/4)
	_, _ = rand.Read(noise)
	text := fmt.Sprintf(`{"apiVersion":"v1","kind":%q,"metadata":{"name":%q},"data":{"k":%q}}`, kind, name, base64.StdEncoding.EncodeToString(noise))
	m.do(t, site, "apply", "-f", m.file(t, site, "large.json", []byte(text)))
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
	})
}
