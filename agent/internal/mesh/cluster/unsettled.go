package cluster

import (
	"fmt"

	"github.com/drover-mesh/drover/state"
)

// Unsettled returns why a move can't end by itself, or "". Its source must not continue while a silent target may run the pod.
func Unsettled(v state.View, id string, ready Readiness) string {
	g, _ := v.Migration(id)
	p, _ := v.Pod(g.Pod)
	if g.Phase != state.Activated && !g.MayRunAtTarget() || p.NeedsLease() || ready(g.Target) == "" || ready(g.Source) != "" {
		return ""
	}
	return fmt.Sprintf("it waits for %s, which may have taken the pod over: bring that node back, or if it is lost, see drover node rm %[1]s", g.Target)
}
