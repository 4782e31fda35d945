package state

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestParsePolicy(t *testing.T) {
	p, err := ParsePolicy(map[string]string{
		AnnotationSites: "ams, fra", AnnotationMaxLatency: "site/ams=1s, pod/db = 0.5ms", AnnotationRebalance: "auto", AnnotationEvacuate: "never",
	})
	require.NoError(t, err)
	require.Equal(t, Policy{
		Sites: []string{"ams", "fra"}, MaxLatency: []LatencyBound{{Site: "ams", Max: time.Second}, {Pod: "db", Max: 500 * time.Microsecond}}, Rebalance: true,
	}, p)
	for key, values := range map[string][]string{
		AnnotationSites:      {"", "ams,", "ams fra", strings.Repeat("a,", maxSites) + "a"},
		AnnotationMaxLatency: {"20ms", "ams=20ms", "site/ams=20", "node/a=1ms", "pod/a=0s", "pod/a=11s", "pod/a/b=1ms"},
		AnnotationRebalance:  {"true"},
		AnnotationEvacuate:   {""},
	} {
		for _, value := range values {
			_, err := ParsePolicy(map[string]string{key: value})
			require.ErrorContains(t, err, key, value)
		}
	}
}

func FuzzParsePolicy(f *testing.F) {
	f.Add("ams,fra", "site/ams=20ms,pod/db=1ms")
	f.Fuzz(func(t *testing.T, sites, bounds string) {
		p, err := ParsePolicy(map[string]string{AnnotationSites: sites, AnnotationMaxLatency: bounds})
		require.Equal(t, err != nil, p.IsZero())
		for _, b := range p.MaxLatency {
			require.Empty(t, checkName("name", b.Site+b.Pod))
			require.Positive(t, b.Max)
		}
	})
}

func TestMalformedAnnotationsKeepTheLabels(t *testing.T) {
	require.Equal(t, "web", metaOf([]byte(`{"metadata":{"name":1,"annotations":[],"labels":{"app":"web"}}}`)).Labels["app"])
}

// db at fra has a bound to a pod named cache. No round trip of syd is known.
func TestScheduleKeepsThePolicy(t *testing.T) {
	v := three(t, RegisterNode{host("syd")}, annotatedPod("db", "fra", Needs{}, AnnotationMaxLatency, "pod/cache=5ms"))
	request := func(name string, annotations ...string) Request {
		return Request{Manifest: annotatedPod(name, "", Needs{}, annotations...).Manifest, Measured: measuredWith()}
	}
	const all = "ams1 ams2 nyc syd fra"
	planned, lost, blind := request("cache"), request("cache"), request("cache")
	planned.Planned, lost.lost, blind.Measured = map[string]string{"u-db": "nyc"}, []string{"fra"}, Measurements{}
	for name, c := range map[string]struct {
		r    Request
		want string
	}{
		"sites":             {request("web", AnnotationSites, "at-nyc,at-fra"), "nyc fra"},
		"unreadable sites":  {request("web", AnnotationSites, "at-nyc;at-fra"), ""},
		"to a site":         {request("web", AnnotationMaxLatency, "site/at-ams=10ms"), "ams1 ams2 fra"},
		"unknown":           {request("web", AnnotationMaxLatency, "site/at-syd=9s"), "syd"},
		"to a pod":          {request("web", AnnotationMaxLatency, "pod/db=9ms"), "fra"},
		"to a missing pod":  {request("web", AnnotationMaxLatency, "pod/gone=9ms"), all},
		"both ways":         {request("cache"), "fra"},
		"another namespace": {request("cache.other", AnnotationMaxLatency, "pod/db=9ms"), all},
		"a planned move":    {planned, "nyc"},
		"a lost partner":    {lost, all},
		"no round trips":    {blind, all},
	} {
		require.Equal(t, c.want, ranking(Schedule(v, c.r)), name)
	}
}

func TestScheduleWeighsMeasurements(t *testing.T) {
	v := three(t, placedAt("ams2", "web", Needs{}), placedAt("fra", "db", Needs{}))
	web, _ := v.Pod("web")
	r := Request{Pod: &web}
	require.Equal(t, "ams1 nyc fra", ranking(Schedule(v, r)))

	r.Measured = measuredWith(talk("db", "web", 90), clientsAt("web", "nyc", 10))
	require.Equal(t, "fra ams1 nyc", ranking(Schedule(v, r)))

	r.Measured.Use = map[string]Use{"db": {Peak: Resources{CPU: 3800}}, "web": {State: gib}}
	d := Schedule(v, r)
	require.Equal(t, "ams1 nyc fra", ranking(d))
	require.Equal(t, []Term{
		{"peers", 0, "0.0 ms away on average, with 90 % of the pod's packets"},
		{"clients", -9, "90.0 ms away on average, with 10 % of the pod's packets"},
		{"use", -145, "at their recent peaks, pods would use 95 % of the CPU and 0 % of the memory"},
		{"move", -9, "1024 MiB of state in about 1m27s"},
	}, d.Nodes[2].Terms)
}

func TestScheduleRanksAnAlarmedNodeLast(t *testing.T) {
	require.Equal(t, "ams2 fra nyc ams1", ranking(Schedule(threeSites(t, alarmAt("ams1")), Request{})))
}

// No round trip of syd is known, as for any node that is down.
func TestFailoverNeedsNoRoundTrips(t *testing.T) {
	for _, c := range []struct{ lost, bound, want string }{
		{"syd", "site/at-syd=20ms", "ams1"},
		{"ams1 ams2", "site/at-fra=20ms", "fra"}, // known to be near, although syd has more room
		{"fra", "site/at-fra=1ms", "syd"},        // the others are known to be too far
	} {
		lost := strings.Fields(c.lost)
		web := annotatedPod("web", lost[0], Needs{}, AnnotationMaxLatency, c.bound)
		web.Failover = FailoverRestart
		v := three(t, RegisterNode{host("syd")}, web, placedAt("fra", "big", Needs{CPU: 1000}))
		// The bound of a kubelet's pod, which nothing validates, would allow only nyc.
		v = v.WithPod(Pod{
			Name: "near.default.k", UID: "near", Node: "nyc", Kubernetes: &KubernetesPod{Namespace: DefaultNamespace},
			Manifest: annotatedPod("near", "", Needs{}, AnnotationMaxLatency, "pod/web=1ms").Manifest,
		})
		commands, stranded := Failovers(v, Loss{Nodes: lost, Measured: measuredWith()})
		require.Empty(t, stranded)
		require.Equal(t, c.want, commands[0].(Failover).To, c.bound)
	}
}

func TestAPodRestartsOnlyOnANodeThatIsReadyForIt(t *testing.T) {
	web := placedAt("ams1", "web", Needs{}).(CreatePod)
	web.Failover = FailoverRestart
	for behind, want := range map[string]string{"fra": "nyc", "nyc": "fra"} {
		ready := func(node string) string { return map[string]string{behind: "it is behind"}[node] }
		commands, _ := Failovers(three(t, web), Loss{Nodes: []string{"ams1", "ams2"}, ReadyForRestart: ready})
		require.Equal(t, want, commands[0].(Failover).To)
	}
}
