package state

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// threeSites is the mesh of three at the feature level of placement.
func threeSites(t *testing.T, more ...Command) View {
	m := three(t).draft()
	m.t.level = LevelPlacement
	for _, c := range more {
		must(t, m, c)
	}
	return m.View()
}

// measuredWith has the round trips of the mesh of three: fra is 10 ms from ams, and nyc 80 ms in the other direction.
func measuredWith(traffic ...Traffic) Measurements {
	position := map[string]time.Duration{"nyc": 0, "ams1": 80, "ams2": 80, "fra": 90}
	return Measurements{Traffic: traffic, RTT: func(a, b string) (time.Duration, bool) {
		x, knownA := position[a]
		y, knownB := position[b]
		return (x - y).Abs() * time.Millisecond, knownA && knownB
	}}
}

func talk(a, b string, perSecond float64) Traffic {
	return Traffic{Pod: a, Peer: b, Packets: 2 * perSecond, Bytes: 1000 * perSecond}
}

func clientsAt(pod, via string, perSecond float64) Traffic {
	return Traffic{Pod: pod, Via: via, Packets: 2 * perSecond, Bytes: 1000 * perSecond}
}

// annotatedPod creates a pod with the label app=NAME, and annotations given as keys and values.
func annotatedPod(name, node string, needs Needs, annotations ...string) CreatePod {
	var pairs []string
	for pair := range slices.Chunk(annotations, 2) {
		pairs = append(pairs, fmt.Sprintf("%q:%q", pair[0], pair[1]))
	}
	c := placedAt(node, name, needs).(CreatePod)
	short, namespace, _ := strings.Cut(name, ".")
	c.Manifest = json.RawMessage(fmt.Sprintf(`{"metadata":{"name":%q,"namespace":%q,"labels":{"app":%[1]q},"annotations":{%[3]s}}}`,
		short, namespace, strings.Join(pairs, ",")))
	return c
}

func alarmAt(node string) Command {
	return SetAlarm{Node: node, Alarm: Alarm{Source: FromSignal, Name: "disk"}}
}

func ruled(p Placement) Needs { return Needs{Placement: &p} }

func stepWords(steps []RebalanceStep) string {
	var all []string
	for _, step := range steps {
		text := step.Reason
		for _, m := range step.Moves {
			text += " " + m.Pod + ">" + m.To
		}
		all = append(all, text)
	}
	return strings.Join(all, " | ")
}

func afterStep(v View, step RebalanceStep) View {
	for _, m := range step.Moves {
		pod, _ := v.Pod(m.Pod)
		pod.Node = m.To
		v = v.WithPod(pod)
	}
	return v
}

func TestPlanRebalance(t *testing.T) {
	pod := func(name, node string, annotations ...string) Command {
		return annotatedPod(name, node, Needs{}, annotations...)
	}
	web, db, far := pod("web", "nyc"), pod("db", "nyc"), clientsAt("web", "fra", 10)
	syd := RegisterNode{host("syd", func(n *Node) { n.Version = VersionWithLevel("v1", LevelPlacement) })}
	prefersNYC := ruled(Placement{Nodes: []NodeTerm{{Selector: labelIs(LabelNodeName, "nyc"), Weight: 1}}})
	memory := func(n int64) Use { return Use{Peak: Resources{Memory: n * gib}, State: n * gib} }
	for name, c := range map[string]struct {
		mesh       []Command
		traffic    []Traffic
		use        map[string]Use
		r          RebalanceRequest
		want       string
		unrepaired int
	}{
		"follows clients": {mesh: []Command{web}, traffic: []Traffic{far}, want: "latency web>fra"},
		"only gain together": {
			mesh: []Command{web, db}, traffic: []Traffic{far, talk("web", "db", 50)}, want: "latency db>fra web>fra",
		},
		"too few moves left": {mesh: []Command{web, db}, traffic: []Traffic{far, talk("web", "db", 50)}, r: RebalanceRequest{MaxMoves: 1}},
		"the budget goes to the best": {
			mesh: []Command{web, db}, traffic: []Traffic{far, clientsAt("db", "fra", 5)}, r: RebalanceRequest{MaxMoves: 1}, want: "latency web>fra",
		},
		"too few bytes left": {mesh: []Command{web}, traffic: []Traffic{far}, use: map[string]Use{"web": memory(1)}, r: RebalanceRequest{MaxBytes: 1}},
		"a trickle":          {mesh: []Command{web}, traffic: []Traffic{clientsAt("web", "fra", 0.05)}},
		"a small share":      {mesh: []Command{web}, traffic: []Traffic{clientsAt("web", "fra", 103), clientsAt("web", "nyc", 100)}},
		"too much state":     {mesh: []Command{web}, traffic: []Traffic{far}, use: map[string]Use{"web": {State: 100 * gib}}},
		"invalid traffic": {
			mesh: []Command{web}, want: "latency web>fra",
			traffic: []Traffic{far, clientsAt("web", "nyc", math.NaN()), clientsAt("web", "nyc", math.Inf(1)), talk("web", "gone", 99), clientsAt("web", "gone", 99)},
		},
		"unknown distance": {mesh: []Command{syd, web}, traffic: []Traffic{far, clientsAt("web", "syd", 99)}, want: "latency web>fra"},
		"an alarm":         {mesh: []Command{web, alarmAt("fra")}, traffic: []Traffic{far}, want: "latency web>ams1"},
		"opted out":        {mesh: []Command{pod("web", "nyc", AnnotationRebalance, "never")}, traffic: []Traffic{far}},
		"pinned":           {mesh: []Command{annotatedPod("web", "nyc", Needs{Pinned: "a device"})}, traffic: []Traffic{far}},
		"a preference":     {mesh: []Command{annotatedPod("web", "nyc", prefersNYC)}, traffic: []Traffic{far}},
		"the nearest allowed site": {
			mesh: []Command{pod("web", "nyc", AnnotationSites, "at-nyc,at-ams")}, traffic: []Traffic{far}, want: "latency web>ams1",
		},
		"a bound pod comes along": {
			mesh: []Command{web, pod("db", "nyc", AnnotationMaxLatency, "pod/web=5ms")}, traffic: []Traffic{far}, want: "latency db>fra web>fra",
		},
		"affinity to one node": {
			mesh:    []Command{annotatedPod("web", "nyc", Needs{CPU: 100}), annotatedPod("db", "nyc", ruled(appTerm("web", LabelHostname, false, 0)))},
			traffic: []Traffic{clientsAt("web", "ams1", 10)}, want: "latency web>ams1 db>ams1",
		},
		"the affinity of a pod that stays": {
			mesh: []Command{web, annotatedPod("db", "nyc", ruled(appTerm("web", LabelZone, false, 0)), AnnotationRebalance, "never")}, traffic: []Traffic{far},
		},
		"a repair beats clients and preferences": {
			mesh:    []Command{annotatedPod("web", "nyc", prefersNYC, AnnotationMaxLatency, "site/at-fra=20ms")},
			traffic: []Traffic{clientsAt("web", "nyc", 100)}, want: "rule web>ams1",
		},
		"the cheaper end repairs a bound": {
			mesh: []Command{web, pod("db", "fra", AnnotationMaxLatency, "pod/web=5ms")}, use: map[string]Use{"db": memory(1)}, want: "rule web>fra",
		},
		"no repair without a measurement": {mesh: []Command{syd, pod("web", "syd", AnnotationMaxLatency, "site/at-fra=5ms")}},
		"beyond repair":                   {mesh: []Command{pod("web", "nyc", AnnotationSites, "mars")}, unrepaired: 1},
		"an overloaded node": {
			mesh: []Command{pod("web", "ams1"), pod("db", "ams1")}, traffic: []Traffic{talk("web", "db", 10)},
			use: map[string]Use{"web": memory(3), "db": memory(5)}, want: "load web>ams2",
		},
		"real use fills a node": {
			mesh: []Command{web, pod("db", "fra")}, traffic: []Traffic{far}, use: map[string]Use{"web": memory(1), "db": memory(6)}, want: "latency web>ams1",
		},
		"an idle pod makes room": {
			mesh:    []Command{annotatedPod("web", "fra", Needs{CPU: 3000}, AnnotationSites, "at-fra,at-nyc"), annotatedPod("db", "nyc", Needs{CPU: 3000})},
			traffic: []Traffic{clientsAt("web", "nyc", 10)}, want: "room db>ams1 | latency web>nyc",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.r.Measured = measuredWith(c.traffic...)
			c.r.Measured.Use = c.use
			plan := PlanRebalance(threeSites(t, c.mesh...), c.r)
			require.Equal(t, c.want, stepWords(plan.Steps))
			require.Len(t, plan.Unrepaired, c.unrepaired)
		})
	}
}

func TestAPlanStatesItsGainAndCost(t *testing.T) {
	web := annotatedPod("web", "nyc", Needs{CPU: 1000})
	r := RebalanceRequest{Measured: measuredWith(clientsAt("web", "fra", 30), clientsAt("web", "nyc", 10))}
	r.Measured.Use = map[string]Use{"web": {State: 4000}}
	r.Measured.Rate = func(string, string) (float64, bool) { return 1000, true }
	step := RebalanceStep{
		Moves:  []RebalanceMove{{"web", "u-web", "nyc", "fra", 4000, 5 * time.Second}},
		Reason: ReasonLatency, Gain: 1800, CrossSiteSaved: 20000, Bytes: 4000, Duration: 5 * time.Second,
	}
	require.Equal(t, RebalancePlan{
		Steps: []RebalanceStep{step}, Before: NetworkCost{67500 * time.Microsecond, 2700, 30000}, After: NetworkCost{22500 * time.Microsecond, 900, 10000},
	}, PlanRebalance(threeSites(t, web), r))

	require.NoError(t, CheckStep(threeSites(t, web), r, step))
	for want, v := range map[string]View{
		"is no longer at nyc":       afterStep(threeSites(t, web), step),
		"1 CPU is requested":        threeSites(t, web, placedAt("fra", "big", Needs{CPU: 4000})),
		"pod db would break a rule": threeSites(t, web, annotatedPod("db", "nyc", ruled(appTerm("web", LabelZone, false, 0)))),
	} {
		require.ErrorContains(t, CheckStep(v, r, step), want)
	}
}

// randomlyRuled returns a crowded mesh whose pods have rules of every kind, some of them broken.
func randomlyRuled(t *testing.T, rng *rand.Rand) (View, Measurements) {
	v, m := threeSites(t), measuredWith()
	node := func() string { return v.Nodes()[rng.IntN(4)].Name }
	for i := range 9 {
		name, other, key := fmt.Sprint("p", i), fmt.Sprint("p", rng.IntN(9)), []string{LabelZone, LabelHostname}[rng.IntN(2)]
		var needs Needs
		var annotations []string
		switch rng.IntN(10) {
		case 0, 1:
			needs = ruled(appTerm(other, key, rng.IntN(2) == 0, 0))
		case 2:
			needs = ruled(Placement{Spread: []SpreadRule{{Selector: labelIs("app", name, other), TopologyKey: key, MaxSkew: 1}}})
		case 3:
			annotations = []string{AnnotationSites, "at-ams,at-nyc"}
		case 4:
			annotations = []string{AnnotationMaxLatency, "pod/" + other + "=15ms"}
		}
		needs.CPU = 500 * (1 + rng.Int64N(4))
		v, _ = v.Try(annotatedPod(name, node(), needs, annotations...))
		m.Traffic = append(m.Traffic, talk(name, other, 50*rng.Float64()), clientsAt(name, node(), 20*rng.Float64()))
	}
	return v, m
}

func TestNoStepOfAPlanTradesAHardRule(t *testing.T) {
	reasons := map[string]int{}
	for seed := range uint64(30) {
		v, m := randomlyRuled(t, rand.New(rand.NewPCG(seed, 0)))
		couldStart := func(v View, name string) bool {
			p, _ := v.Pod(name)
			return Schedule(v.WithoutPod(name), Request{Needs: p.Needs, Manifest: p.Manifest, To: p.Node, Measured: m}).Node != ""
		}
		r := RebalanceRequest{Measured: m}
		plan, gain := PlanRebalance(v, r), 0.0
		require.False(t, plan.Truncated, "seed %d", seed)
		require.Equal(t, plan, PlanRebalance(v, r), "seed %d", seed)
		for _, step := range plan.Steps {
			require.NoError(t, CheckStep(v, r, step), "seed %d", seed)
			next := afterStep(v, step)
			for _, p := range v.Pods() {
				require.True(t, couldStart(next, p.Name) || !couldStart(v, p.Name), "seed %d, pod %s", seed, p.Name)
			}
			v, gain = next, gain+step.Gain
			reasons[step.Reason]++
		}
		require.InDelta(t, plan.Before.Delay-plan.After.Delay, gain, 1e-6, "seed %d", seed)
		require.Empty(t, stepWords(PlanRebalance(v, r).Steps), "seed %d: a second plan", seed)
	}
	require.Len(t, reasons, 3)
}
