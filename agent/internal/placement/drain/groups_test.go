package drain

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

func TestANodesDrainMovesTiedPodsAsAGroup(t *testing.T) {
	for _, o := range []api.DrainOptions{{Parallel: 1, To: "fra"}, {Parallel: 8}, {DryRun: true}, {Parallel: 1, To: "ams"}} {
		inSite(t, func(t *testing.T, m *siteMesh) {
			m.add("ams", "db", 1, state.Needs{})
			m.add("ams", "other", 1, state.Needs{})
			m.addNear("ams", "app", "db")
			m.addNear("ams", "web", "app")
			far := func(_, _ string) (time.Duration, bool) { return time.Second, true }
			request := func() state.Request { return state.Request{To: o.To, Measured: state.Measurements{RTT: far}} }
			d := m.drain("ams", o.Parallel)
			d.choose = func(p state.Pod, planned, refused map[string]string) (string, *api.Error) {
				r := request()
				r.Planned, r.Exclude = planned, refused
				return chooseIn(m.view(), p, r)
			}
			(&nodeGroups{view: m.view, request: request, mover: siteGroups{m}}).extend(t.Context(), d, o.DryRun)
			var r api.DrainReport
			if o.DryRun {
				r.Pods = d.dryRun(t.Context())
			} else {
				r.Pods = d.run(t.Context(), t.Context())
			}
			require.Len(t, r.Pods, 4)
			if o.To == "ams" { // the node itself
				require.Equal(t, 4, r.Stayed())
				return
			}
			require.Zero(t, r.Stayed(), outcomes(r.Pods))
			require.Equal(t, !o.DryRun, slices.Contains(m.moves, "group of 3"))
		})
	}
}
