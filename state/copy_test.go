package state

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// copiesMesh has the applied pod db on ams, with the volume data and a standby on fra. It returns the command for its replacement.
func copiesMesh(t *testing.T, commitsOutput bool) (*Machine, CreatePod) {
	m := small(t)
	m.t.level = LevelCopies
	o := claiming("db", "data")
	c := using("db", "old", "ams", "data")
	c.Object, c.Failover, c.Standby = stored(t, m, o).Version(), FailoverStandby, &Standby{Every: time.Second, CommitsOutput: commitsOutput}
	must(t, m, Reign{Server: "fra", Term: 3})
	must(t, m, c)
	must(t, m, KeepStandby{UID: "old", Epoch: 1, Owner: "ams", Node: "fra", Checkpoint: "s", Taken: time.Unix(5, 0)})
	c.UID = "new"
	return m, c
}

func claiming(name string, volumes ...string) Object {
	o := newObject(ObjectPod, DefaultNamespace, name)
	const claim = `{"persistentVolumeClaim":{"claimName":"`
	o.Manifest = []byte(`{"spec":{"volumes":[` + claim + strings.Join(volumes, `"}},`+claim) + `"}}]}}`)
	return o
}

func loseAms(t *testing.T, m *Machine) []Stranded {
	require.Contains(t, m.View().LeaseHolders(), "ams")
	commands, stranded := Failovers(m.View(), Loss{Nodes: []string{"ams"}, Term: 3, At: time.Unix(9, 0)})
	for _, c := range commands {
		must(t, m, c)
	}
	return stranded
}

func copyOfKind(t *testing.T, m *Machine, kind CopyKind) Copy {
	for _, c := range m.View().Copies() {
		if c.Kind == kind {
			return c
		}
	}
	require.FailNow(t, "no such copy", kind)
	return Copy{}
}

func TestAFailoverKeepsTheOldNodesFiles(t *testing.T) {
	m, _ := copiesMesh(t, false)
	require.Empty(t, loseAms(t, m))
	m = reopened(t, m)
	left, files := copyOfKind(t, m, CopyLeft), copyOfKind(t, m, CopyFiles)
	back := Reserve{Migration: "back", Pod: "db", Source: "fra", Target: "ams"}
	refuses(t, m, back, "has not yet set aside")
	refuses(t, m, UseCopy{left.Name, "old"}, "has not set the files aside")
	refuses(t, m, ReportCopy{Name: left.Name, Node: "fra", Gone: true}, "is at ams")
	must(t, m, ReportCopy{Name: left.Name, Node: "ams", Bytes: 7})
	must(t, m, ReportCopy{Name: files.Name, Node: "ams", Empty: true})
	require.True(t, copyOfKind(t, m, CopyFiles).Deleting)
	must(t, m, back)

	refuses(t, m, UseCopy{left.Name, "data"}, "exists already")
	refuses(t, m, UseCopy{left.Name, "../x"}, "lower-case letters")
	refuses(t, m, UseCopy{left.Name, files.Name}, "is the name of a copy")
	must(t, m, UseCopy{left.Name, "old"})
	reader := using("reader", "u-reader", "ams", "old")
	refuses(t, m, reader, "is being recovered")
	refuses(t, m, DeleteCopy{left.Name}, "is becoming volume old")
	refuses(t, m, ReportCopy{Name: left.Name, Node: "ams", Gone: true}, "needs the files")
	must(t, m, ReportCopy{Name: left.Name, Node: "ams", Gone: true, Became: "old"})
	must(t, m, reader)
}

func TestAVolumeFailsOverAtEachStepOfAnUpdate(t *testing.T) {
	for steps := range 3 {
		for _, commitsOutput := range []bool{false, true} {
			m, next := copiesMesh(t, commitsOutput)
			for _, c := range []Command{ReplacePod{"db", "old", next.Object}, DeletePod{"db", "old"}, next}[:steps+1] {
				must(t, m, c)
			}
			if commitsOutput { // its last output is in no standby
				commands, _ := Failovers(m.View(), Loss{Nodes: []string{"ams"}, Term: 3})
				require.Empty(t, commands)
				continue
			}
			require.Empty(t, loseAms(t, m), steps)
			require.Equal(t, []Volume{{Name: "data", Node: "fra"}}, m.View().Volumes())
			require.Equal(t, "ams", copyOfKind(t, m, CopyLeft).Node)
			require.Empty(t, m.View().LeaseHolders())
			next.UID, next.Node = "third", "fra"
			refuses(t, m, next, "is being recovered")
			must(t, m, ReportCopy{Name: copyOfKind(t, m, CopyStandby).Name, Node: "fra", Gone: true, Became: "data"})
			must(t, m, next)
		}
	}
}

// A workload deletes the Pod object for pod rm, for a scale to zero, and when its next pod has another name.
func TestTheVolumeOfADeletedPodFailsOverWhenAnotherWantsIt(t *testing.T) {
	for _, ended := range []bool{false, true} {
		m, _ := copiesMesh(t, false)
		must(t, m, deletion(claiming("db")))
		if ended {
			must(t, m, DeletePod{"db", "old"})
		} else {
			require.Empty(t, loseAms(t, m))
			refuses(t, m, using("next", "u-next", "ams", "data"), "has not yet set aside")
		}
		require.Equal(t, []Volume{{Name: "data", Node: "ams"}}, m.View().Volumes())
		require.Empty(t, m.View().LeaseHolders())
		stored(t, m, claiming("next", "data", "new"))
		require.Empty(t, loseAms(t, m))
		require.Equal(t, []Volume{{Name: "data", Node: "fra"}}, m.View().Volumes())
	}
}

func TestAFailoverDoesNotSeparateAPodsVolumes(t *testing.T) {
	m, _ := copiesMesh(t, false)
	for _, c := range []Command{deletion(claiming("db")), DeletePod{"db", "old"}, using("x", "x", "ams", "extra"), DeletePod{"x", "x"}} {
		must(t, m, c)
	}
	stored(t, m, claiming("db", "data", "extra"))
	require.Len(t, loseAms(t, m), 1)
	require.Len(t, m.View().VolumesAt("ams"), 2)
}

func TestAnUpdateDoesNotFailOverToACordonedNode(t *testing.T) {
	m, _ := copiesMesh(t, false)
	must(t, m, DeletePod{"db", "old"})
	must(t, m, CordonNode{Name: "fra", Cordoned: true})
	require.Len(t, loseAms(t, m), 1)
	must(t, m, CordonNode{Name: "fra"})
	require.Empty(t, loseAms(t, m))
}

func TestTheNextStandbyReplacesTheCopy(t *testing.T) {
	m, next := copiesMesh(t, false)
	must(t, m, DeletePod{"db", "old"})
	must(t, m, next)
	require.True(t, copyOfKind(t, m, CopyStandby).Kept())
	must(t, m, KeepStandby{UID: "new", Epoch: 1, Owner: "ams", Node: "fra", Checkpoint: "s2", Taken: time.Unix(6, 0)})
	require.True(t, copyOfKind(t, m, CopyStandby).Deleting)
	refuses(t, m, FailoverUpdate{Pod: "db", UID: "new", From: "ams", Term: 3}, "not being updated")
}

func TestRemovingANodeKeepsWhatHasAStandby(t *testing.T) {
	for _, resume := range []bool{false, true} {
		m, _ := copiesMesh(t, false)
		must(t, m, ForgetNode{Name: "ams", DeletePods: true, UseStandbys: resume})
		require.Len(t, m.View().VolumesAt("fra"), 1)
		require.Equal(t, resume, m.View().Owns("fra", "old", 2))
		require.Equal(t, resume, len(m.View().Copies()) == 0)
	}
}

func TestLowerLevelsRecordNoCopies(t *testing.T) {
	m, _ := copiesMesh(t, false)
	m.t.level = LevelPlacement
	require.Empty(t, loseAms(t, m))
	require.Empty(t, m.View().Copies())
}
