package drain

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/moves/coldmove"
	"github.com/drover-mesh/drover/agent/internal/moves/group"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

const testRate = 10e6

// siteMesh adds ams2 to the site ams. Its moves take virtual time, and take turns on one link.
type siteMesh struct {
	behind []string
	*drainMesh
	use  map[string]state.Use
	link chan struct{}
	down string
}

func newSiteMesh(t *testing.T) *siteMesh {
	m := &siteMesh{drainMesh: newDrainMesh(t), use: map[string]state.Use{}, link: make(chan struct{}, 1)}
	for _, name := range []string{"ams", "ams2", "fra", "nyc"} {
		m.apply(state.RegisterNode{Node: state.Node{
			Name: name, Site: name[:3], Server: true, Version: state.VersionWithLevel("v1", state.LevelPlacement),
			Capacity: state.Resources{CPU: 4000, Memory: 8 << 30},
		}})
	}
	m.apply(state.RaiseFeatureLevel{Level: state.LevelPlacement})
	return m
}

// add creates a pod whose state needs the link for some seconds.
func (m *siteMesh) add(node, name string, seconds float64, needs state.Needs) {
	m.apply(podAt(node, name, needs))
	m.use[name] = state.Use{State: int64(seconds * testRate)}
}

func (m *siteMesh) addNear(node, name, partner string) {
	c, _ := podAt(node, name, state.Needs{}).(state.CreatePod)
	c.Manifest = fmt.Appendf(nil, `{"metadata":{"name":%q,"annotations":{"drover.dev/max-latency":"pod/%s=5ms"}}}`, name, partner)
	m.apply(c)
}

func (m *siteMesh) View(context.Context) (state.View, error) { return m.view(), nil }

func (m *siteMesh) DryRun(context.Context, state.Pod, string, api.MoveOptions) (api.Preflight, error) {
	return api.Preflight{Forecast: &api.Forecast{LinkRate: testRate / 2}}, nil
}

func (m *siteMesh) Move(ctx context.Context, p state.Pod, node string, _ api.MoveOptions, progress api.Progress) (api.Report, error) {
	m.link <- struct{}{}
	task.Sleep(ctx, time.Duration(m.use[p.Name].State)*time.Second/testRate)
	<-m.link
	if !task.Sleep(ctx, setupTime+setupRoundTrips*10*time.Millisecond) {
		return api.Report{}, api.Errorf(api.Aborted, "", "rolled back")
	}
	report, byTarget, err := m.move(ctx, p, node, progress)
	if byTarget {
		err = &api.Error{Refusals: []api.Refusal{{Node: node}}}
	}
	return report, err
}

func (m *siteMesh) note(move string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.moves = append(m.moves, move)
}

func (m *siteMesh) InspectPod(_ context.Context, p state.Pod) (coldmove.Info, error) {
	return coldmove.Info{Idle: p.Stopped, Bytes: 100}, nil
}

func (m *siteMesh) VolumeSize(context.Context, string) (int64, error) { return 200, nil }

func (m *siteMesh) MovePod(_ context.Context, p state.Pod, node string) (int64, error) {
	m.note("cold " + p.Name + " " + node)
	return 100, nil
}

func (m *siteMesh) MoveVolume(_ context.Context, name, node string) (int64, error) {
	m.note("volume " + name + " " + node)
	return 200, nil
}

type siteGroups struct{ *siteMesh }

func (g siteGroups) Move(ctx context.Context, members []group.Member, _ api.MoveOptions, progress func(string) api.Progress) (r api.GroupReport, _ error) {
	g.note(fmt.Sprintf("group of %d", len(members)))
	for _, x := range members {
		if _, _, err := g.move(ctx, x.Pod, x.Target, progress(x.Pod.Name)); err != nil {
			return r, err
		}
		r.Members = append(r.Members, api.GroupMember{Pod: x.Pod.Name, Outcome: api.MemberMoved})
	}
	return r, nil
}

// evacuate drains ams, or undrains it with o.Return. It returns the forecast, and where each pod went or why it stayed.
func (m *siteMesh) evacuate(o api.DrainOptions) (*droverv1.DrainForecast, map[string]string) {
	e := &evacuation{
		site: "ams", back: o.Return, options: o, view: m.view, dispatch: m, cold: m, groups: siteGroups{m},
		busy:     func(string) bool { return false },
		ready:    func(node string) string { return map[string]string{m.down: "it is dead"}[node] },
		measurer: &cluster.Measurer{Behind: func() []string { return m.behind }},
		measured: state.Measurements{
			Use:  m.use,
			Rate: func(_, to string) (float64, bool) { return testRate, to != "nyc" },
			RTT: func(a, b string) (time.Duration, bool) {
				if a[:3] == b[:3] {
					return 0, true
				}
				return 10 * time.Millisecond, true
			},
		},
	}
	for _, node := range []string{"ams", "ams2"} {
		m.apply(state.CordonNode{Name: node, Cordoned: o.Return == o.DryRun})
	}
	run, moving, end, err := new(runs).begin(m.t.Context(), "", e.deadline())
	require.NoError(m.t, err)
	defer end()
	e.prepare(run)
	forecast, d, results := e.plan.forecast(0, e.deadline()), e.drain(moving, m), map[string]string{}
	execute := func(ctx context.Context) []api.DrainedPod { return d.run(ctx, moving) }
	if o.DryRun {
		execute = d.dryRun
	}
	for _, p := range execute(run) {
		require.NotContains(m.t, results, p.Pod)
		results[p.Pod] = p.To + p.Reason
	}
	return forecast, results
}

func inSite(t *testing.T, test func(*testing.T, *siteMesh)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newSiteMesh(t)) })
}

func TestSmallPodsKeepTheLinkBusy(t *testing.T) {
	inSite(t, func(t *testing.T, m *siteMesh) {
		for i := range 30 {
			m.add("ams", fmt.Sprint("p", i), 0.5, state.Needs{})
		}
		began := time.Now()
		forecast, _ := m.evacuate(api.DrainOptions{To: "fra"})
		require.Len(t, m.moves, 30)
		require.Less(t, time.Since(began).Seconds(), 1.5*30*0.5, "in virtual time")
		require.InEpsilon(t, api.Milliseconds(time.Since(began)), forecast.GetTotalMs(), 0.2)
	})
}

func TestDeadlineSavesTheMostPods(t *testing.T) {
	inSite(t, func(t *testing.T, m *siteMesh) {
		m.add("ams", "big", 25, state.Needs{Memory: 1 << 30})
		m.add("ams", "one", 10, state.Needs{})
		m.add("ams2", "two", 11, state.Needs{})
		forecast, results := m.evacuate(api.DrainOptions{To: "fra", TimeoutMS: 30000})
		require.Equal(t, "forecast to miss the deadline: big", api.AsError(lateError("", forecast)).Why)
		require.Equal(t, map[string]string{"one": "fra", "two": "fra", "big": "rolled back"}, results)
	})
}

func TestSiteDrainTakesIdlePodsAndVolumes(t *testing.T) {
	inSite(t, func(t *testing.T, m *siteMesh) {
		m.add("ams", "web", 1, state.Needs{})
		m.add("ams", "huge", 100, state.Needs{})
		m.add("ams", "off", 1, state.Needs{Volumes: []string{"used"}})
		m.add("ams2", "gone", 1, state.Needs{Volumes: []string{"data"}})
		m.apply(state.StopPod{Name: "off", UID: "u-off", Stopped: true})
		m.apply(state.DeletePod{Name: "gone", UID: "u-gone"})
		m.evacuate(api.DrainOptions{To: "fra", Parallel: 1, TimeoutMS: 30000})
		require.Equal(t, []string{"web fra", "cold off fra", "volume data fra"}, m.moves, "a pod that will be late goes last")
	})
}

func TestSiteDrainAvoidsANodeThatIsBehind(t *testing.T) {
	for behind, want := range map[string]string{"fra": "nyc", "nyc": "fra"} {
		inSite(t, func(t *testing.T, m *siteMesh) {
			m.add("ams", "web", 1, state.Needs{})
			m.behind = []string{behind}
			_, results := m.evacuate(api.DrainOptions{})
			require.Equal(t, map[string]string{"web": want}, results)
		})
	}
}

func TestSiteDryRun(t *testing.T) {
	inSite(t, func(t *testing.T, m *siteMesh) {
		m.add("ams", "a", 1, state.Needs{CPU: 2000})
		m.add("ams", "b", 1, state.Needs{CPU: 2000})
		m.add("ams", "local", 1, state.Needs{Selector: map[string]string{"drover.dev/site": "ams"}})
		m.add("ams2", "c", 1, state.Needs{CPU: 4000}) // fits only if it is placed first
		forecast, results := m.evacuate(api.DrainOptions{DryRun: true})
		require.Equal(t, map[string]string{"a": "nyc", "b": "nyc", "c": "fra", "local": "no node fits"}, results)
		require.Empty(t, m.moves)
		require.InDelta(t, testRate/2, forecast.GetLinks()[1].GetBytesPerSecond(), 1, "a dry run measures the unknown link")
		_, moved := m.evacuate(api.DrainOptions{})
		require.Equal(t, results, moved)
	})
}

func TestSiteDrainContinuesAfterFailures(t *testing.T) {
	inSite(t, func(t *testing.T, m *siteMesh) {
		m.add("ams", "web", 1, state.Needs{})
		m.add("ams2", "lost", 1, state.Needs{})
		m.down, m.refuse["web fra"] = "ams2", "no room"
		_, results := m.evacuate(api.DrainOptions{})
		require.Equal(t, map[string]string{"web": "nyc", "lost": "its node is not ready: it is dead"}, results)
		require.Equal(t, []string{"web fra", "web nyc"}, m.moves)
	})
}

func TestPodsThatRequireEachOtherLeaveAndReturnTogether(t *testing.T) {
	inSite(t, func(t *testing.T, m *siteMesh) {
		m.add("ams", "db", 1, state.Needs{})
		m.add("ams", "other", 1, state.Needs{})
		m.addNear("ams2", "app", "db")
		m.addNear("ams", "web", "app")
		_, results := m.evacuate(api.DrainOptions{Parallel: 1})
		require.Equal(t, map[string]string{"db": "fra", "app": "fra", "web": "fra", "other": "nyc"}, results)
		require.Contains(t, m.moves, "group of 3")
		_, results = m.evacuate(api.DrainOptions{Return: true})
		require.Equal(t, map[string]string{"db": "ams", "app": "ams2", "web": "ams", "other": "ams"}, results)
	})
}

func TestCheckSite(t *testing.T) {
	v := newSiteMesh(t).view()
	require.NoError(t, checkSite(v, "", "ams", ""))
	require.ErrorContains(t, checkSite(v, "", "ams2", ""), `no site "ams2"`)
	require.ErrorContains(t, checkSite(v, "", "", ""), `no site ""`)
	require.ErrorContains(t, checkSite(v, "", "ams", "ams2"), "is in that site")
	require.ErrorContains(t, checkSite(v, "", "ams", "moon"), `no node or site "moon"`)
	require.ErrorContains(t, checkSite(newDrainMesh(t).view(), "", "ams", ""), "needs feature level 7")
	require.Len(t, quorumWarnings(v, "ams"), 1)
	require.Empty(t, quorumWarnings(v, "fra"))
}

func TestForecastRespectsLinksAndLimits(t *testing.T) {
	for seed := range uint64(100) {
		random, links := rand.New(rand.NewPCG(seed, 0)), []*link{{to: "fra", rate: 1e3}, {to: "nyc"}}
		var jobs []*job
		for range 40 {
			l := links[random.IntN(2)]
			jobs = append(jobs, &job{link: l, items: []*item{{target: l.to, Pod: state.Pod{Node: "ams"}, bytes: random.Int64N(1 << random.IntN(60))}}})
		}
		order(jobs, maxParallel, math.Inf(1))
		for _, j := range jobs {
			sent := 0.0
			for _, other := range jobs {
				if other.link == j.link && other.end <= j.end {
					sent += other.transfer()
				}
			}
			require.LessOrEqual(t, sent, 1.001*j.end, "seed %d", seed)
			beside := slices.DeleteFunc(slices.Clone(jobs), func(o *job) bool { return o.start > j.start || o.end <= j.start+1e-3 })
			require.LessOrEqual(t, len(beside), maxPerNode, "seed %d", seed)
		}
	}
}
