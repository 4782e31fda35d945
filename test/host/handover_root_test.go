//go:build root

package host

import (
	"bytes"
	"context"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/internal/slowsync"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

func TestPauseWaitsForNoServer(t *testing.T) {
	m := loneLab(t, lab.Options{Name: farName, Sites: 5})
	m.moveFarFromServers(t, "sin", "syd", "ams", "fra", "nyc")
}

func TestPauseWaitsForNoServerOfAStrictMesh(t *testing.T) {
	m := loneLab(t, lab.Options{Name: farStrictName, Sites: 3, Strict: true})
	m.moveFarFromServers(t, "ams", "fra", "nyc")
}

// moveFarFromServers moves pods between the plain nodes a and b. A pause that waits for a commit takes at least the servers' round trip.
func (m *mesh) moveFarFromServers(t *testing.T, a, b string, servers ...string) {
	t.Helper()
	const roundTrip = 2 * time.Second
	admin := m.clients[servers[0]]
	var counters []*workload.Counter
	for _, name := range []string{"one", "two"} {
		manifest := bytes.Replace(workload.Redis, []byte("name: redis"), []byte("name: "+name+"\n  labels: {app: shop}"), 1)
		pod, err := admin.RunPod(t.Context(), manifest, a)
		require.NoError(t, err)
		counter, err := workload.NewCounter(t.Context(), m.Dialer(a), net.JoinHostPort(pod.Address, "6379"))
		require.NoError(t, err)
		counter.Start()
		counters = append(counters, counter)
	}
	for _, server := range servers {
		for _, plain := range []string{a, b} {
			require.NoError(t, m.WAN().Set(t.Context(), server, plain, wan.Change{Delay: new(roundTrip / 2)}))
		}
	}
	longestPause := func(args ...string) (longest time.Duration) {
		for _, c := range counters {
			c.Longest()
		}
		t.Log(m.do(t, servers[0], args...))
		for _, c := range counters {
			m.requireCounting(t, c)
			longest = max(longest, c.Longest())
		}
		return longest
	}
	for asked, want := range map[string]string{"auto": "early", "committed": "committed"} {
		found, err := admin.Preflight(t.Context(), "one", b, api.MoveOptions{Handover: asked})
		require.NoError(t, err)
		require.NotNil(t, found.Forecast, found.Warnings)
		require.Equal(t, want, found.Forecast.Handover)
		require.Equal(t, want == "committed", found.Forecast.DowntimeMS > api.Milliseconds(roundTrip), found.Forecast)
	}
	require.Less(t, longestPause("migrate", "one", "--to", b), roundTrip)
	require.Greater(t, longestPause("migrate", "two", "--to", b, "--handover", "committed"), roundTrip)
	require.Less(t, longestPause("migrate", "-l", "app=shop", "--to", a), roundTrip)
	require.Less(t, longestPause("migrate", "one", "--to", b, "--mode", "post-copy"), roundTrip)
	require.Less(t, longestPause("node", "drain", a, "--to", b), roundTrip)
	for _, c := range counters {
		m.requireUnharmed(t, c)
	}
}

// The servers sync their log for a commit, so this moves between plain nodes.
func TestPauseWaitsForNoDisk(t *testing.T) {
	const sync = 3 * time.Second
	m := loneLab(t, lab.Options{Name: slowDiskName, Strict: true, Drills: true})
	pod, err := m.clients["nyc"].RunPod(t.Context(), workload.Redis, "ams")
	require.NoError(t, err)
	counter, err := workload.NewCounter(t.Context(), m.Dialer("ams"), net.JoinHostPort(pod.Address, "6379"))
	require.NoError(t, err)
	counter.Start()
	for _, way := range []struct{ from, to, handover string }{{"ams", "fra", "early"}, {"fra", "ams", "committed"}} {
		stops := make(chan func() (string, error), 2)
		slowed := m.meet(t, way.from, "source.freeze", func() {
			for _, site := range []string{way.from, way.to} {
				agent, _ := m.Agent(t.Context(), site)
				if stop, err := slowsync.Start(t.Context(), m, site, strconv.Itoa(agent.PID), sync); assert.NoError(t, err) {
					stops <- stop
				}
			}
		})
		var syncs string
		ended := m.meet(t, way.to, "target.complete", func() {
			for len(stops) > 0 {
				seen, err := (<-stops)()
				assert.NoError(t, err)
				syncs += seen
			}
		})
		counter.Longest()
		report, err := m.clients["nyc"].Migrate(t.Context(), "redis", way.to, api.MoveOptions{Handover: way.handover}, &watcher{t: t})
		require.NoError(t, err)
		require.True(t, slowed() && ended())
		require.Equal(t, way.handover, report.Handover)
		require.Contains(t, syncs, "DELAYED")
		m.requireCounting(t, counter)
		require.Less(t, counter.Longest(), sync, syncs)
	}
	m.requireUnharmed(t, counter)
}

// handOverEarly moves the Redis from ams to fra, and calls meanwhile when it answers there. The mesh has not heard of that yet.
func (m *mesh) handOverEarly(t *testing.T, counter *workload.Counter, meanwhile func()) error {
	t.Helper()
	met := m.meet(t, "fra", "target.activate", func() {
		assert.True(t, waitFor(func() bool {
			return m.Exec(t.Context(), "fra", "sh", "-c", "test -e /run/drover/moves/*/restore/redis/resumed").Run() == nil
		}))
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		assert.NoError(t, counter.Await(ctx, 5))
		meanwhile()
	})
	_, err := m.clients["nyc"].Migrate(t.Context(), "redis", "fra", api.MoveOptions{Handover: "early"}, &watcher{t: t})
	require.True(t, met())
	return err
}

func TestCutAtAnEarlyHandoverRollsBack(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "ams", struckFill)
	met := m.meet(t, "ams", "source.handover", func() { assert.NoError(t, m.WAN().Cut(t.Context(), "ams", "fra")) })
	_, err := m.clients["ams"].Migrate(t.Context(), "redis", "fra", api.MoveOptions{Handover: "early"}, &watcher{t: t})
	require.True(t, met())
	require.Error(t, err)
	require.Contains(t, api.AsError(err).Cure, "the pod continues at ams, unchanged")
	m.requireMovesOn(t, counter, "fra")
}

func TestPodThatRunsEarlyOutlivesItsLeaseAndBothAgents(t *testing.T) {
	m := begin(t)
	pod := m.run(t, "ams", withFailover(workload.Redis))
	counter, err := workload.NewCounter(t.Context(), m.Dialer(lab.ClientSite), net.JoinHostPort(pod.Address, "6379"))
	require.NoError(t, err)
	counter.Start()
	_ = m.handOverEarly(t, counter, func() { // the caller may lose its connection
		for start := time.Now(); time.Since(start) < 8*time.Second && !t.Failed(); {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			assert.NoError(t, counter.Await(ctx, 5))
			cancel()
		}
		m.kill(t, "ams", "fra")
	})
	require.Equal(t, "fra", m.awaitSettled(t, "redis").Node)
	m.requireMovesOn(t, counter, "nyc")
}

func TestTargetIsLostAfterAnEarlyHandover(t *testing.T) {
	m := ownLab(t, lab.Options{Name: earlyLostName, Drills: true})
	for name, manifest := range map[string][]byte{"without a policy": workload.Redis, "with a policy": withFailover(workload.Redis)} {
		t.Log(name)
		pod := m.run(t, "ams", manifest)
		counter, err := workload.NewCounter(t.Context(), m.Dialer(lab.ClientSite), net.JoinHostPort(pod.Address, "6379"))
		require.NoError(t, err)
		counter.Start()
		m.requireCounting(t, counter)
		waits := name == "without a policy"
		err = m.handOverEarly(t, counter, func() {
			if assert.NoError(t, m.Crash(t.Context(), "fra")); waits {
				m.boot(t, "fra")
			}
		})
		require.Error(t, err)
		require.Contains(t, api.AsError(err).Cure, "fra was lost: the pod continues at ams from its state at the freeze")
		require.NoError(t, counter.Close())
		if !waits {
			m.boot(t, "fra")
		}
		m.awaitWhole(t)
		require.Equal(t, "ams", m.awaitSettled(t, "redis").Node)
		require.Regexp(t, `^[1-9]`, m.do(t, "ams", "pod", "exec", "redis", "--", "redis-cli", "dbsize"))
		require.Contains(t, m.do(t, "ams", "pod", "describe", "redis"), "what it did on fra")
		m.awaitGone(t, "fra", pod.UID)
		require.NoError(t, m.clients["ams"].RemovePod(t.Context(), "redis"))
	}
}

func TestRemovingALostTargetResumesItsPod(t *testing.T) {
	m := ownLab(t, lab.Options{Name: lostTargetName, Sites: 5, Drills: true})
	pod := m.run(t, "ams", workload.Redis)
	for _, c := range []struct{ target, point, handover string }{{"sin", "target.activate", "early"}, {"syd", "target.complete", "committed"}} {
		m.do(t, "ams", "pod", "exec", "redis", "--", "redis-cli", "set", "before", c.target)
		met := m.meet(t, c.target, c.point, func() {
			assert.NoError(t, m.Crash(t.Context(), c.target))
			var refusal error
			assert.True(t, waitFor(func() bool {
				_, refusal = m.clients["ams"].RemoveNode(t.Context(), c.target, api.RemoveNodeOptions{})
				return refusal == nil || strings.Contains(refusal.Error(), "may have taken over redis")
			}))
			assert.Contains(t, api.AsError(refusal).Cure, "--delete-pods lets the source continue")
			for _, command := range []string{"status", "pod get redis", "migration ls -o wide", "migration cancel redis"} {
				stdout, stderr, _ := m.drover(t, "ams", strings.Fields(command)...)
				assert.Contains(t, stdout+stderr, "drover node rm "+c.target, command)
			}
			removal, err := m.clients["ams"].RemoveNode(t.Context(), c.target, api.RemoveNodeOptions{DeletePods: true})
			assert.NoError(t, err)
			assert.Equal(t, []string{"redis"}, removal.ReturnedPods)
			assert.Empty(t, removal.Pods)
		})
		_, err := m.clients["ams"].Migrate(t.Context(), "redis", c.target, api.MoveOptions{Handover: c.handover}, &watcher{t: t})
		require.True(t, met())
		require.Error(t, err)
		require.Contains(t, api.AsError(err).Cure, "the pod continues at ams from its state at the freeze")
		delete(m.clients, c.target)
		require.Equal(t, "ams", m.awaitSettled(t, "redis").Node)
		require.Contains(t, m.do(t, "ams", "pod", "exec", "redis", "--", "redis-cli", "get", "before"), c.target)
		require.Contains(t, m.do(t, "ams", "pod", "describe", "redis"), "what it did on "+c.target)
	}
	counter, err := workload.NewCounter(t.Context(), m.Dialer(lab.ClientSite), net.JoinHostPort(pod.Address, "6379"))
	require.NoError(t, err)
	counter.Start()
	m.requireCounting(t, counter)
	m.do(t, "ams", "migrate", "redis", "--to", "fra")
	m.requireUnharmed(t, counter)
}

func TestDowntimeIsReportedAfterTheTargetsAgentHasDied(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "ams", struckFill)
	met := m.meet(t, "fra", "target.resume", func() { m.kill(t, "fra") })
	report, err := m.clients["ams"].Migrate(t.Context(), "redis", "fra", api.MoveOptions{Handover: "early"}, &watcher{t: t})
	require.True(t, met())
	require.NoError(t, err)
	require.Positive(t, report.DowntimeMS)
	require.Positive(t, report.FrozenBytes)
	require.Contains(t, report.Notes, "the downtime is an upper bound")
	m.requireMovesOn(t, counter, "nyc")
}
