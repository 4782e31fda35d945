package authz

import (
	"testing"

	"github.com/drover-mesh/drover/state"
)

func TestOnlyAServerBeginsAColdMoveAndOnlyItsSourceCommits(t *testing.T) {
	m := newProposals(t)
	for _, n := range m.View().Nodes() {
		n.Version = state.VersionWithLevel("v2", state.LevelPlacement)
		m.allowed("hub", state.RegisterNode{Node: n})
	}
	begin := state.BeginColdMove{ID: "m", Source: "ams", Target: "fra", UID: "web", Epoch: 1}
	m.denied("ams", begin)
	m.allowed("hub", state.RaiseFeatureLevel{Level: state.LevelPlacement}, begin)
	m.denied("nyc", state.EndColdMove{ID: "m"})
	m.allowed("fra", state.EndColdMove{ID: "m"}, state.ForgetColdMove{ID: "m", Node: "fra"})
	m.allowed("hub", begin)
	m.only("ams", state.EndColdMove{ID: "m", Commit: true}, state.ForgetColdMove{ID: "m", Node: "ams"})
}
