package state

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRemovingALostEndOfAMove(t *testing.T) {
	var (
		arm      = Arm{Migration: "m", Node: "fra"}
		activate = Activate{Migration: "m", Node: "fra", Epoch: 2}
		settle   = func(promise bool) Abort { return Abort{Migration: "m", Node: "ams", Promise: promise} }
		remove   = func(node string) ForgetNode {
			return ForgetNode{Name: node, DeletePods: true, EndMoves: true, At: time.Unix(1, 0)}
		}
	)
	for name, c := range map[string]struct {
		commands []Command
		epoch    uint64 // on ams; 0 if the pod is lost
	}{
		"the target, early on":               {[]Command{remove("fra")}, 1},
		"the target, before the hand-over":   {[]Command{arm, remove("fra"), settle(true)}, 1},
		"the target, after the hand-over":    {[]Command{arm, remove("fra"), settle(false)}, 3},
		"the target, after its activation":   {[]Command{activate, remove("fra")}, 3},
		"the source, early on":               {[]Command{remove("ams")}, 0},
		"both, while the move is armed":      {[]Command{arm, remove("fra"), remove("ams")}, 0},
		"both, the target first":             {[]Command{activate, remove("fra"), remove("ams")}, 0},
		"both, when the frozen copy is gone": {[]Command{activate, remove("ams"), remove("fra")}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := armableMesh(t, "")
			applyAll(t, m, Reserve{Migration: "m", Pod: "web", Source: "ams", Target: "fra", Armable: true})
			applyAll(t, m, c.commands...)
			v := m.View()
			require.Empty(t, v.OpenMigrations())
			require.Empty(t, v.Copies(), "no removed node could ever set its files aside")
			pod, exists := v.Pod("web")
			require.Equal(t, c.epoch, pod.Epoch)
			require.Equal(t, exists, v.Owns("ams", "web", c.epoch))
			require.Equal(t, c.epoch == 3, pod.Origin != nil && pod.Origin.Kind == OriginFrozen, "a possible loss is recorded, and only that")
		})
	}
}

func TestRemovingTheSourceFreesNoPodThatMayRunAtItsTarget(t *testing.T) {
	m := armedMesh(t, "")
	require.Contains(t, m.Apply(ForgetNode{Name: "ams", DeletePods: true, EndMoves: true, At: time.Unix(1, 0)}).Reason, "may be running at fra")
	require.Contains(t, m.Apply(ForgetNode{Name: "fra", DeletePods: true}).Reason, "takes part in")
}

func TestARefusedRemovalEndsNoMove(t *testing.T) {
	m := armedMesh(t, "")
	applyAll(t, m, Activate{Migration: "m", Node: "fra", Epoch: 2},
		Reserve{Migration: "n", Pod: "db", Source: "ams", Target: "fra"}, Activate{Migration: "n", Node: "fra", Epoch: 2}, Complete{Migration: "n", Node: "fra"})
	require.Contains(t, m.Apply(ForgetNode{Name: "fra", EndMoves: true, At: time.Unix(1, 0)}).Reason, "still has db")
	require.True(t, m.View().Owns("fra", "web", 2))
}
