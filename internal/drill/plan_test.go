package drill

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/internal/drill/scenario"
)

func moveWith(faults string) string { return "steps: [{move: {to: fra}, faults: [" + faults + "]}]\n" }

func TestRefusals(t *testing.T) {
	const (
		move       = "steps: [{move: {to: fra}}]"
		killSource = "{kind: kill, process: agent}"
		killLeader = "{kind: kill, process: agent, node: leader}"
		isolate    = "{kind: partition, for: 10s}"
	)
	neighbor := func(policy string) func(*fakeMesh) {
		return func(m *fakeMesh) { m.others = []api.Pod{{Name: "db", Node: "ams", Failover: policy}} }
	}
	tooOld := func(m *fakeMesh) { m.nodes["nyc"].err = api.Errorf(api.FailedPrecondition, "", "too old") }
	for name, c := range map[string]struct {
		scenario string
		change   func(*fakeMesh)
		want     string // empty if the drill may run
	}{
		"source not opted in": {move, func(m *fakeMesh) { m.nodes["ams"].status.Enabled = false }, "ams does not allow drills"},
		"target not opted in": {move, func(m *fakeMesh) { m.nodes["fra"].status.Enabled = false }, "fra does not allow drills"},
		"leader not opted in": {moveWith(killLeader), func(m *fakeMesh) { m.nodes["nyc"].status.Enabled = false }, "nyc does not allow drills"},
		"old agent":           {moveWith(killLeader), tooOld, "nyc cannot take part: too old"},
		"old agent votes":     {moveWith(killSource), tooOld, ""},
		"cordoned":            {move, func(m *fakeMesh) { m.nodes["fra"].Cordoned = true }, "fra is cordoned"},
		"preflight":           {move, func(m *fakeMesh) { m.nodes["fra"].refusals = []api.Refusal{{Node: "fra", Reason: "no AVX"}} }, "fra: no AVX"},
		"another drill":       {move, func(m *fakeMesh) { m.nodes["nyc"].expires = time.Now().Add(time.Hour) }, "already running"},
		"stopped pod":         {move, func(m *fakeMesh) { m.pod.Phase = api.PodStopped }, "web is Stopped"},
		"unsupported":         {moveWith(isolate), func(m *fakeMesh) { m.nodes["ams"].status.Unsupported = map[string]string{"partition": "old kernel"} }, "old kernel"},
		"later step":          {"steps: [{move: {to: fra}}, {move: {to: fra}}]", nil, "step 2: web is on fra already"},
		"unknown node":        {"steps: [{move: {to: lon}}]", nil, `"lon" matches no node`},
		"unknown container":   {moveWith("{kind: pause, process: container, container: x, for: 1s}"), nil, `no container "x"`},
		"lab only":            {moveWith("{kind: power-loss, for: 1s}"), nil, "only a lab"},
		"no policy":           {"steps: [{failover: {}}]", nil, "no failover policy"},

		"two servers":           {moveWith(killSource + "," + killLeader), nil, "quorum"},
		"two servers, allowed":  {moveWith(killSource+","+killLeader) + "allow: [quorum-loss]", nil, ""},
		"two servers in turn":   {moveWith(killSource + ",{kind: kill, process: agent, node: nyc, after: 20s}"), nil, ""},
		"a point at any time":   {moveWith("{kind: panic, at: source.freeze},{kind: kill, process: agent, node: nyc, after: 20s}"), nil, "quorum"},
		"a server is down":      {moveWith(killSource), func(m *fakeMesh) { m.nodes["nyc"].State = api.NodeDead }, "down already: nyc"},
		"a server and a link":   {moveWith(killLeader + ",{kind: partition, peers: [target], oneWay: true, for: 1s}"), nil, "quorum"},
		"a server and all loss": {moveWith(killLeader + ",{kind: loss, percent: 100, for: 1s}"), nil, "quorum"},

		"lease":            {moveWith(isolate), neighbor("restart"), "fails over other pods: db on ams"},
		"lease, allowed":   {moveWith(isolate) + "allow: [other-pods]", neighbor("restart"), ""},
		"no lease needed":  {moveWith(isolate), neighbor(""), ""},
		"leader reachable": {moveWith("{kind: partition, peers: [target], for: 10s}"), neighbor("restart"), ""},
		"agent restarts":   {moveWith(killSource), neighbor("restart"), ""},
		"full disk":        {moveWith("{kind: disk-full, for: 1s}"), neighbor(""), "disk-full also hits other pods"},
		"drain":            {"steps: [{drain: {node: source}}]", neighbor(""), "moves other pods"},
	} {
		t.Run(name, func(t *testing.T) {
			m, s := newFakeMesh(), parse(t, c.scenario)
			if c.change != nil {
				c.change(m)
			}
			_, err := DryRun(t.Context(), m.place(), s, Options{})
			if c.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.want)
				_, err = Run(t.Context(), m.place(), s, Options{})
				require.ErrorContains(t, err, c.want)
			}
			assert.Nil(t, m.nodes["ams"].status.GetDrill(), "nothing was registered")
		})
	}
}

// Each update of a standby freezes its pod for a moment.
func TestOnlyAPodThatStaysFrozenIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s := newFakeMesh(), parse(t, "steps: [{move: {to: fra}}]")
		m.pod.Phase = api.PodFrozen
		_, err := DryRun(t.Context(), m.place(), s, Options{})
		require.ErrorContains(t, err, "web is Frozen")

		m.at(2*time.Second, func() { m.pod.Phase = api.PodRunning })
		_, err = DryRun(t.Context(), m.place(), s, Options{})
		require.NoError(t, err)
	})
}

func TestTheSeedPicksTargetAndPoint(t *testing.T) {
	m := newFakeMesh()
	m.nodes["nyc"].status.Enabled = false
	s := parse(t, "steps: [{move: {}, faults: [{kind: panic, at: any}, {kind: partition, at: any, for: 1s}]}]")
	targets, points := map[string]bool{}, map[string]bool{}
	for seed := range uint64(300) {
		plan, err := DryRun(t.Context(), m.place(), s, Options{Seed: seed})
		require.NoError(t, err)
		again, err := DryRun(t.Context(), m.place(), s, Options{Seed: seed})
		require.NoError(t, err)
		require.Equal(t, plan, again)
		step := plan.Steps[0]
		f := step.Faults[0]
		require.Equal(t, f.At, step.Faults[1].At)
		require.Equal(t, map[string]string{"source": "ams", "target": step.Target}[f.At[:6]], f.Node)
		targets[step.Target], points[f.At] = true, true
	}
	assert.Equal(t, map[string]bool{"fra": true, "fra2": true}, targets)
	assert.Len(t, points, len(scenario.Points()))
}

func TestASiteIsCutOffAsAWhole(t *testing.T) {
	plan, err := DryRun(t.Context(), newFakeMesh().place(), parse(t, moveWith(`{kind: partition, node: "site:target", for: 1s}`)), Options{})
	require.NoError(t, err)
	require.Len(t, plan.Steps[0].Faults, 2)
	assert.Equal(t, "partition on fra2 toward ams, nyc for 1s", plan.Steps[0].Faults[1].String())
}

func TestTheCatalogueCanBePlanned(t *testing.T) {
	m := newFakeMesh()
	m.pod.Failover = "restart"
	m.pod.Manifest = []byte(`{"spec":{"containers":[{"ports":[{"containerPort":53,"protocol":"UDP"},{"containerPort":80}]}]}}`)
	place := m.place()
	place.Lab = &fakeLab{mesh: m}
	for _, name := range scenario.Names() {
		s, err := scenario.Builtin(name)
		require.NoError(t, err)
		place := place
		if m.others = nil; name == "group" {
			place, s.Pod = groupMesh{fakeMesh: m}.place(), "web"
		}
		plan, err := DryRun(t.Context(), place, s, Options{})
		require.NoError(t, err, name)
		assert.Equal(t, []string{"tcp-80"}, plan.Probes, name)
	}
}
