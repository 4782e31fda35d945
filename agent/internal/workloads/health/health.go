// Package health decides which workloads, Services and pods need attention, for the status, the web view and the metrics.
//
// It reads only the committed state and gossip, so every node gives the same answer without asking another.
package health

import (
	"fmt"
	"time"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/network/catalog"
	"github.com/drover-mesh/drover/state"
)

// clockStep is how often a report on an unchanged mesh is made again, because pods get older.
const clockStep = 10 * time.Second

// A Report is shared between callers, who must not change it.
type Report struct {
	// PodsNotReady counts the pods that should be ready and are not, also those of workloads and those without a node.
	PodsNotReady int
	// Unhealthy has the objects by reason. It is nil if the node can't tell.
	Unhealthy map[string][]api.UnhealthyObject
}

// A Checker makes reports, and keeps the last one. It is safe for concurrent use.
type Checker struct {
	State interface {
		View() state.View
		Leader() string
	}
	Lost    func(node string) bool
	Catalog *catalog.Cache

	last cluster.Memo[Report]
}

// Report is empty without a leader: the state does not advance then, and this node may be the one that is lost.
func (c *Checker) Report() Report {
	v := c.State.View()
	if c.State.Leader() == "" || v.Index() == 0 {
		return Report{}
	}
	k := check{view: v, now: time.Now().Truncate(clockStep), lost: map[string]bool{}}
	for _, n := range v.Nodes() {
		k.lost[n.Name] = c.Lost(n.Name)
	}
	return c.last.With(v, []any{k.now, k.lost}, func(state.View) Report {
		k.Unhealthy = map[string][]api.UnhealthyObject{}
		k.workloads()
		if v.FeatureLevel() >= state.LevelNetwork { // below it, the state does not know which pods are ready
			k.pods()
			k.services(c.Catalog)
		}
		return k.Report
	})
}

// A check makes one report.
type check struct {
	Report
	view state.View
	now  time.Time
	lost map[string]bool // by node
	idle []state.Object  // the workloads that want no pods now
}

// add records an unhealthy object. why may be empty.
func (k *check) add(key state.ObjectKey, reason, what, why string) {
	if why != "" {
		what = fmt.Sprintf("%s: %.300s", what, why)
	}
	k.Unhealthy[reason] = append(k.Unhealthy[reason], api.UnhealthyObject{Kind: string(key.Kind), Namespace: key.Namespace, Name: key.Name, Reason: reason, Message: what})
}

// serves reports whether Services would use a pod. A pod stays ready while it moves, and while its agent restarts.
func (k *check) serves(p state.Pod) bool { return k.view.PodReady(p.UID) && !k.lost[p.Node] }
