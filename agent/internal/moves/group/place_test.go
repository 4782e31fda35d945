package group

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// newMachine has the large nodes ams and ams2, and fra1 and fra2 with one CPU each at the site fra.
func newMachine(t testing.TB, pods ...state.CreatePod) *state.Machine {
	t.Helper()
	m := state.New()
	apply := func(c state.Command) {
		r := m.Apply(c)
		require.True(t, r.OK, "%T: %s", c, r.Reason)
	}
	apply(state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for name, cpu := range map[string]int64{"ams": 8000, "ams2": 8000, "fra1": 1000, "fra2": 1000} {
		apply(state.RegisterNode{Node: state.Node{
			Name: name, Site: name[:3], Addr: netip.MustParseAddrPort("10.77.1.1:7400"), Capacity: state.Resources{CPU: cpu, Memory: 1 << 30},
			Version: state.VersionWithLevel("v1", state.LevelPlacement),
		}})
	}
	apply(state.RaiseFeatureLevel{Level: state.LevelPlacement})
	for _, p := range pods {
		apply(p)
	}
	return m
}

func pod(name, node string, cpu int64, terms ...state.PodTerm) state.CreatePod {
	_, namespace, _ := strings.Cut(name, ".")
	return state.CreatePod{
		Name: name, UID: "u-" + name, Node: node, Needs: state.Needs{CPU: cpu, Placement: &state.Placement{Pods: terms}},
		Manifest:   fmt.Appendf(nil, `{"metadata":{"namespace":%q,"labels":{"name":%q}}}`, namespace, name),
		Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	}
}

func beside(name string) state.PodTerm {
	return state.PodTerm{
		Selector: state.Selector{{Key: "name", Operator: "In", Values: []string{name}}}, Namespaces: []state.Selector{{}}, TopologyKey: state.LabelHostname,
	}
}

func TestPlace(t *testing.T) {
	apart := beside("a")
	apart.Anti = true
	type pods = []state.CreatePod
	for name, c := range map[string]struct {
		pods pods
		want []string // the pods of each node
	}{
		"pods that require each other": {pods{pod("a", "ams", 100, beside("b")), pod("b", "ams", 100, beside("a"))}, []string{"ab", ""}},
		"anti-affinity":                {pods{pod("a", "ams", 100), pod("b", "ams2", 100, apart)}, []string{"a", "b"}},
		"the scheduler's preference":   {pods{pod("a", "ams", 300), pod("b", "ams", 300)}, []string{"a", "b"}},
		"a member that is there":       {pods{pod("a", "fra2", 100), pod("b", "ams", 100, beside("a"))}, []string{"ab", ""}},
		"a tight packing": {
			pods{pod("a", "ams", 700), pod("b", "ams", 600), pod("c", "ams", 400), pod("d", "ams", 300)}, []string{"ad", "bc"},
		},
		"two pairs that need a node each": {
			pods{pod("a", "ams", 500, beside("c")), pod("b", "ams", 500, beside("d")), pod("c", "ams", 500, beside("a")), pod("d", "ams", 500, beside("b"))},
			[]string{"ac", "bd"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := newMachine(t, c.pods...).View()
			members, err := Place(v, v.Pods(), state.Request{To: "fra"})
			require.NoError(t, err)
			on := map[string]string{}
			for _, m := range members {
				on[m.Target] += m.Pod.Name
			}
			assert.ElementsMatch(t, c.want, []string{on["fra1"], on["fra2"]})
		})
	}
}

func TestPlaceRefuses(t *testing.T) {
	v := newMachine(t, pod("a", "ams", 600), pod("b", "ams", 600), pod("c", "ams", 600)).View()
	for to, want := range map[string]string{"fra": "CPU", "fra1": "CPU", "ams": "there already", "mars": "no node or site"} {
		_, err := Place(v, v.Pods(), state.Request{To: to})
		require.ErrorContains(t, err, want, to)
	}
	_, err := Place(v, v.Pods(), state.Request{To: "ams2", Ready: func(string) string { return "it does not answer" }})
	assert.Equal(t, api.Unavailable, api.AsError(err).Code)
}

func TestPodsWithALatencyBoundLeaveOnlyTogether(t *testing.T) {
	bound := pod("a", "ams", 100)
	bound.Manifest = []byte(`{"metadata":{"annotations":{"drover.dev/max-latency":"pod/b=5ms"}}}`)
	v := newMachine(t, bound, pod("b", "ams", 100)).View()
	r := state.Request{To: "fra", Measured: state.Measurements{RTT: func(a, b string) (time.Duration, bool) {
		if a[:3] == b[:3] {
			return 0, true
		}
		return 20 * time.Millisecond, true
	}}}
	_, err := Place(v, v.Pods()[:1], r)
	require.Error(t, err)
	_, err = Place(v, v.Pods(), r)
	require.NoError(t, err)
}
