package state

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// coldMesh has the stopped pod db with the volume data, and the unused volume old. Moves "p" and "v" take them from ams to fra.
func coldMesh(t *testing.T) *Machine {
	m := small(t)
	m.t.level = LevelPlacement
	for _, c := range []Command{
		using("db", "u-db", "ams", "data"), StopPod{Name: "db", UID: "u-db", Stopped: true}, using("gone", "u-gone", "ams", "old"), DeletePod{"gone", "u-gone"},
		BeginColdMove{ID: "p", Source: "ams", Target: "fra", UID: "u-db", Epoch: 1}, BeginColdMove{ID: "v", Source: "ams", Target: "fra", Volume: "old"},
	} {
		must(t, m, c)
	}
	return m
}

func TestColdMoveChangesTheOwnerOnce(t *testing.T) {
	var saved bytes.Buffer
	require.NoError(t, coldMesh(t).Snapshot(&saved))
	m := New()
	require.NoError(t, m.Restore(&saved))
	must(t, m, CordonNode{Name: "ams", Cordoned: true})
	for _, id := range []string{"p", "v", "p", "v"} {
		must(t, m, EndColdMove{id, true})
		require.False(t, m.Apply(EndColdMove{ID: id}).OK)
	}
	p, _ := m.View().Pod("db")
	require.True(t, m.View().Owns("fra", "u-db", 2))
	require.True(t, p.Stopped)
	require.Equal(t, "ams", p.DrainedFrom)
	require.Equal(t, []Volume{{"data", "fra", "u-db"}, {"old", "fra", ""}}, m.View().VolumesAt("fra"))
}

func TestColdMoveLosesToAnyChange(t *testing.T) {
	for name, c := range map[string]struct {
		id      string
		between []Command
	}{
		"aborted":             {"p", []Command{EndColdMove{ID: "p"}}},
		"started and stopped": {"p", []Command{StopPod{Name: "db", UID: "u-db", Stopped: false}, StopPod{Name: "db", UID: "u-db", Stopped: true}}},
		"pod removed":         {"p", []Command{MarkDeleting{Name: "db"}}},
		"target cordoned":     {"p", []Command{CordonNode{Name: "fra", Cordoned: true}}},
		"target removed":      {"v", []Command{ForgetNode{Name: "fra"}}},
		"used and freed":      {"v", []Command{using("x", "u-x", "ams", "old"), DeletePod{"x", "u-x"}}},
		"volume removed":      {"v", []Command{DeleteVolume{"old", "ams"}}},
	} {
		t.Run(name, func(t *testing.T) {
			m := coldMesh(t)
			for _, command := range c.between {
				must(t, m, command)
			}
			require.False(t, m.Apply(EndColdMove{c.id, true}).OK)
			require.Empty(t, m.View().VolumesAt("fra"))
		})
	}
}

func TestColdMoveClosesTheNodeWithTheSpareCopy(t *testing.T) {
	m := coldMesh(t)
	require.False(t, m.Apply(ForgetColdMove{"p", "fra"}).OK, "it is still open")
	must(t, m, EndColdMove{"p", true})
	must(t, m, StopPod{Name: "db", UID: "u-db", Stopped: false})
	back := Reserve{Migration: "m-1", Pod: "db", Source: "fra", Target: "ams"}
	require.Contains(t, m.Apply(back).Reason, "ams has not finished an earlier move of pod db")
	require.False(t, m.Apply(ForgetColdMove{"p", "fra"}).OK)
	must(t, m, ForgetColdMove{"p", "ams"})
	must(t, m, back)

	must(t, m, DeleteVolume{"old", "ams"})
	require.Contains(t, m.Apply(using("x", "u-x", "fra", "old")).Reason, "earlier move of volume old")
	must(t, m, ForgetColdMove{"v", "fra"})
	must(t, m, using("x", "u-x", "fra", "old"))
}

func TestColdMoveRefusals(t *testing.T) {
	m := coldMesh(t)
	must(t, m, EndColdMove{ID: "p"})
	for want, c := range map[string]BeginColdMove{
		"already moving to fra": {Target: "nyc", Volume: "old"},
		"used by a pod":         {Target: "nyc", Volume: "data"},
		"there is no volume":    {Target: "nyc"},
		"was removed":           {Target: "nyc", UID: "u-gone", Epoch: 1},
		"moved or restarted":    {Target: "nyc", UID: "u-db", Epoch: 2},
		"at ams already":        {Target: "ams", UID: "u-db", Epoch: 1},
		"not known":             {Target: "mars", UID: "u-db", Epoch: 1},
	} {
		c.ID, c.Source = "new", "ams"
		require.Contains(t, m.Apply(c).Reason, want)
	}
}

func TestScheduleAvoidsTheNodeWithTheSpareCopy(t *testing.T) {
	m := coldMesh(t)
	must(t, m, EndColdMove{"p", true})
	p, _ := m.View().Pod("db")
	require.Equal(t, "nyc", Schedule(m.View(), Request{Pod: &p}).Node)
	require.Contains(t, Schedule(m.View(), Request{Pod: &p, To: "ams"}).Nodes[0].Reasons[0], "earlier move of pod db")
	must(t, m, ForgetColdMove{"p", "ams"})
	require.Equal(t, "ams", Schedule(m.View(), Request{Pod: &p, To: "ams"}).Node)
}
