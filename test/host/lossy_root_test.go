//go:build root

package host

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
)

// A Redis moves back and forth on a link that loses packets. Agents remember such a link, so the test has a lab of its own.
func TestMovesOnALossyLink(t *testing.T) {
	const size, rate = 32 << 20, wan.Rate(50e6)
	m := ownLab(t, lab.Options{Name: lossyName})
	require.NoError(t, m.load(t.Context(), "fra", "redis", images["redis"]))
	pod, counter := m.redis(t, "ams", size)
	other := map[string]string{"ams": "fra", "fra": "ams"}
	for from, to := range other {
		require.NoError(t, m.WAN().SetOneWay(t.Context(), from, to, wan.Change{Rate: new(rate), Delay: new(50 * time.Millisecond), Loss: new(0.005)}))
		m.inSite(t, to, "nft 'add table ip lane; add chain ip lane in { type filter hook input priority 0; }; add rule ip lane in tcp dport 7400 counter'")
	}
	receivedOnTCP := func(site string) int {
		n, err := strconv.Atoi(m.inSite(t, site, "nft list table ip lane | sed -n 's/.* bytes //p'"))
		require.NoError(t, err)
		return n
	}
	move := func(to, mode string, hooks ...*hook) (onTCP int) {
		before := receivedOnTCP(to)
		report, err := m.clients[other[to]].Migrate(t.Context(), "redis", to, api.MoveOptions{Mode: mode}, &watcher{t: t, hooks: hooks})
		require.NoError(t, err, mode)
		require.Equal(t, to, m.awaitSettled(t, "redis").Node)
		m.requireCounting(t, counter)
		onTCP = receivedOnTCP(to) - before
		t.Logf("%s to %s, %d KiB on TCP: %+v", mode, to, onTCP>>10, report)
		return onTCP
	}
	dropout := func(to string) *hook {
		return on("precopy", api.StepStarted, func() {
			m.awaitPath(t, to, "/run/drover/pages/"+pod.UID)
			before := m.carried(t, other[to], to)
			require.True(t, waitFor(func() bool { return m.carried(t, other[to], to) > before+size/8 }))
			m.cutForAWhile(t, "ams", "fra", 10*time.Second)
		})
	}

	forecast := m.preflight(t, "ams", "redis", "fra").Forecast
	require.NotNil(t, forecast)
	t.Logf("forecast: %+v", forecast)
	require.Greater(t, receivedOnTCP("fra"), 1<<20, "the forecast measures the lane that the move takes")
	require.Greater(t, move("fra", "pre-copy"), size*3/4)
	require.Greater(t, move("ams", "pre-copy", dropout("ams")), size*3/4, "TCP is used again after the dropout")
	require.Greater(t, move("fra", "stop-copy"), size*3/4)
	require.Greater(t, move("ams", "post-copy"), size/2)

	m.inSite(t, "fra", "nft insert rule ip lane in tcp dport 7400 drop")
	require.Zero(t, move("fra", "pre-copy", dropout("fra")))

	before := receivedOnTCP("ams")
	m.do(t, "fra", "pod", "replicate", "redis", "--to", "ams", "--every", "1m")
	eventually(t, "ams has a standby", func() error {
		p, err := m.clients["fra"].GetPod(t.Context(), "redis")
		if err == nil && p.Standby.Taken.IsZero() {
			err = errors.New("there is none yet: " + p.Standby.Problem)
		}
		return err
	})
	require.Greater(t, receivedOnTCP("ams")-before, size*3/4)
	m.requireUnharmed(t, counter)
}
