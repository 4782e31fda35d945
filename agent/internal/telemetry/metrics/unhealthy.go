package metrics

import (
	"slices"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

var (
	unhealthyCount = gauge("drover_unhealthy_objects", "The mesh's workloads, Services and pods without a workload that need attention.", "reason")
	unhealthyNamed = gauge("drover_object_unhealthy", "1 for an object that needs attention.", "kind", "name", "reason")
)

// collectUnhealthy reports on the whole mesh. Every server does, so that a change of leader does not reset an alert.
func (c *meshCollector) collectUnhealthy(s scrape) {
	if !slices.Contains(c.from.Quorum.Status().Voters, c.node) {
		return
	}
	all := c.from.Unhealthy()
	if all == nil {
		return
	}
	for _, reason := range []string{api.UnhealthyFailed, api.UnhealthyShortOfPods, api.UnhealthyNoEndpoints, api.UnhealthyNotReady} {
		objects := all[reason]
		s.add(unhealthyCount, float64(len(objects)), reason)
		for _, u := range objects[:min(len(objects), maxUnhealthy)] {
			s.add(unhealthyNamed, 1, u.Kind, state.QualifiedName(u.Namespace, u.Name), reason)
		}
	}
}
