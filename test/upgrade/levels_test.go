package upgrade

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/test/fixture"
)

// level3 is the commit that wrote the fixtures of feature level 3, see testdata/write/levels.
const level3 = "d3c8acb"

const levelFixtures = "testdata/" + level3

// Names that begin with "snap" are only in the snapshot, and those with "log" only in the log.
func TestRaftLogAndSnapshotOfLevel3Open(t *testing.T) {
	found, err := quorum.Inspect(fixture.Unpack(t, level3, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	view := found.View
	assert.Equal(t, state.LevelKubernetes, view.FeatureLevel())
	for _, prefix := range []string{"snap-", "log-"} {
		node, _ := view.Node(prefix + "west")
		require.NotNil(t, node.Kubernetes, prefix)
		assert.Equal(t, prefix+"west", node.Kubernetes.Cluster)
		pod, _ := view.Pod(prefix + "web")
		assert.Equal(t, &state.KubernetesPod{
			Namespace: "shop", Name: "web-moved", Clusters: []string{prefix + "east", prefix + "west"}, Unready: true,
		}, pod.Kubernetes)
		move, _ := view.Migration(prefix + "web")
		assert.Equal(t, "inode numbers change", move.Warnings)
	}

	var snapshot bytes.Buffer
	require.NoError(t, view.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, levelFixtures, "state.json")), snapshot.String(), "a field of a record is lost")
}

func TestRaftCommandsOfLevels1To3Decode(t *testing.T) {
	kinds := roundTripCommands(t, levelFixtures)
	for _, kind := range []state.Kind{
		state.KindRaiseFeatureLevel, state.KindRecordWarnings, state.KindJoinCluster, state.KindAdoptPod, state.KindDescribePod,
		state.KindUseToken, state.KindRegisterNode, // these two have gained a field
	} {
		assert.Contains(t, kinds, kind)
	}
}

// level4 is the commit that wrote the fixtures of feature level 4, see testdata/write/objects.
const level4 = "3525915"

func TestRaftFilesOfLevel4Open(t *testing.T) {
	found, err := quorum.Inspect(fixture.Unpack(t, level4, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	for namespace, held := range map[string]string{"snap": "10.88.0.3", "log": "10.88.0.6"} {
		assert.Len(t, found.View.ObjectsOwnedBy(state.ObjectKey{Kind: state.ObjectDaemonSet, Namespace: namespace, Name: "web"}), 2)
		like, _ := found.View.Pod("running." + namespace)
		_, r := found.View.Try(state.CreatePod{Name: "replaced." + namespace, UID: "next", Node: "ams", Manifest: like.Manifest, Containers: like.Containers})
		require.True(t, r.OK, r.Reason)
		assert.Equal(t, held, r.Pod.Addr.String())
	}

	var snapshot bytes.Buffer
	require.NoError(t, found.View.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, "testdata/"+level4, "state.json")), snapshot.String(), "a field of a record is lost")
	kinds := roundTripCommands(t, "testdata/"+level4)
	for _, kind := range []state.Kind{state.KindChangeObjects, state.KindReplacePod, state.KindUpdatePod, state.KindTaintNode, state.KindCreatePod} {
		assert.Contains(t, kinds, kind)
	}
}

// level5 is the commit that wrote the fixtures of feature level 5, see testdata/write/network.
const level5 = "9d57ecf"

func TestRaftFilesOfLevel5Open(t *testing.T) {
	found, err := quorum.Inspect(fixture.Unpack(t, level5, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	assert.True(t, found.View.PodReady("snap"))
	assert.True(t, found.View.PodReady("log"))

	var snapshot bytes.Buffer
	require.NoError(t, found.View.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, "testdata/"+level5, "state.json")), snapshot.String(), "a field is lost, or a replay allocates other addresses")
	kinds := roundTripCommands(t, "testdata/"+level5)
	assert.Contains(t, kinds, state.KindSetNetwork)
	assert.Contains(t, kinds, state.KindReportReadiness)
}

// level6 is the commit that wrote the fixtures of feature level 6, see testdata/write/trust.
const level6 = "0878e72"

func TestRaftFilesOfLevel6Open(t *testing.T) {
	found, err := quorum.Inspect(fixture.Unpack(t, level6, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	assert.True(t, found.View.Strict())

	var snapshot bytes.Buffer
	require.NoError(t, found.View.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, "testdata/"+level6, "state.json")), snapshot.String(), "a field is lost")
	kinds := roundTripCommands(t, "testdata/"+level6)
	for _, kind := range []state.Kind{state.KindSetTrust, state.KindGrantPermit, state.KindRevokeUser, state.KindAdvanceRotation} {
		assert.Contains(t, kinds, kind)
	}
}

// level7 is the commit that wrote the fixtures of feature level 7, see testdata/write/placement.
const level7 = "b47e663"

func TestRaftFilesOfLevel7Open(t *testing.T) {
	found, err := quorum.Inspect(fixture.Unpack(t, level7, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	assert.True(t, found.View.Owns("fra", "snap-web", 2), "the log activates the snapshot's group")

	var snapshot bytes.Buffer
	require.NoError(t, found.View.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, "testdata/"+level7, "state.json")), snapshot.String(), "a field is lost")
	kinds := roundTripCommands(t, "testdata/"+level7)
	for _, kind := range []state.Kind{state.KindAdvanceMember, state.KindEndColdMove, state.KindRecordRebalance, state.KindSetAlarm} {
		assert.Contains(t, kinds, kind)
	}
}

// level8 is the commit that wrote the fixtures of feature level 8, see testdata/write/copies.
const level8 = "9e0403fd"

func TestRaftFilesOfLevel8Open(t *testing.T) {
	found, err := quorum.Inspect(fixture.Unpack(t, level8, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	assert.Len(t, found.View.Copies(), 6)

	var snapshot bytes.Buffer
	require.NoError(t, found.View.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, "testdata/"+level8, "state.json")), snapshot.String(), "a field is lost")
	kinds := roundTripCommands(t, "testdata/"+level8)
	for _, kind := range []state.Kind{state.KindUseCopy, state.KindDeleteCopy, state.KindReportCopy, state.KindFailoverUpdate} {
		assert.Contains(t, kinds, kind)
	}
}

// The second commit has added shared claims to testdata/write/workloads.
func TestRaftFilesOfLevel9Open(t *testing.T) {
	for _, commit := range []string{"d37d25ad", "549988e1"} {
		t.Run(commit, func(t *testing.T) { openLevel9(t, commit) })
	}
}

func openLevel9(t *testing.T, level9 string) {
	found, err := quorum.Inspect(fixture.Unpack(t, level9, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	for _, prefix := range []string{"snap", "log"} {
		assert.Equal(t, "dev", found.View.NamespaceLabels(prefix)["env"])
		assert.Len(t, found.View.Builds("localhost/"+prefix+":1"), 1)
		assert.True(t, found.View.PodServing(prefix+"-serving"))
	}

	var snapshot bytes.Buffer
	require.NoError(t, found.View.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, "testdata/"+level9, "state.json")), snapshot.String(), "a field is lost")
	kinds := roundTripCommands(t, "testdata/"+level9)
	for _, kind := range []state.Kind{state.KindNameImage, state.KindForgetImage, state.KindDisruptPod, state.KindRestorePod, state.KindStopPod} {
		assert.Contains(t, kinds, kind)
	}
}

func TestRaftFilesOfLevel10Open(t *testing.T) {
	const level10 = "4572b67f"
	found, err := quorum.Inspect(fixture.Unpack(t, level10, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	for _, name := range []string{"ams", "fra"} { // from the snapshot, and from the log
		n, _ := found.View.Node(name)
		assert.Equal(t, "10.42.0.0/16", n.Kubernetes.SharedCIDR.String())
	}
	var snapshot bytes.Buffer
	require.NoError(t, found.View.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, "testdata/"+level10, "state.json")), snapshot.String(), "a field is lost")
	assert.Contains(t, roundTripCommands(t, "testdata/"+level10), state.KindJoinCluster)
}

func TestRaftFilesOfLevel11Open(t *testing.T) {
	const level11 = "6faff2be"
	found, err := quorum.Inspect(fixture.Unpack(t, level11, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	for name, want := range map[string]string{"fra": "172.20.0.2", "nyc": "172.20.0.3"} { // from the snapshot, and from the log
		e, _ := found.View.Enrolment(name)
		assert.Equal(t, want, e.Address.String())
	}
	ams, _ := found.View.Node("ams")
	assert.Equal(t, []string{"203.0.113.7", "ams.example.org"}, ams.Endpoints)
	var snapshot bytes.Buffer
	require.NoError(t, found.View.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, "testdata/"+level11, "state.json")), snapshot.String(), "a field is lost")
	assert.Contains(t, roundTripCommands(t, "testdata/"+level11), state.KindUseToken)
}

func TestRaftFilesOfLevel12Open(t *testing.T) {
	const level12 = "458a073e"
	found, err := quorum.Inspect(fixture.Unpack(t, level12, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	for _, from := range []string{"snapshot", "log"} {
		recalled, _ := found.View.Migration(from + "-recalled")
		assert.True(t, recalled.MayRunAtTarget() && recalled.Recalled)
		aborted, _ := found.View.Migration(from + "-aborted")
		assert.Equal(t, state.Aborted, aborted.Phase)
		disarmed, _ := found.View.Migration(from + "-disarmed")
		assert.True(t, disarmed.Armed && !disarmed.MayRunAtTarget())
	}
	var snapshot bytes.Buffer
	require.NoError(t, found.View.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, "testdata/"+level12, "state.json")), snapshot.String(), "a field is lost")
	assert.Subset(t, roundTripCommands(t, "testdata/"+level12), []state.Kind{state.KindArm, state.KindDisarm})
}

func TestRaftFilesOfLevel13Open(t *testing.T) {
	const level13 = "5c55be29"
	found, err := quorum.Inspect(fixture.Unpack(t, level13, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	for _, from := range []string{"snapshot", "log"} {
		revisions := found.View.Revisions(state.ObjectKey{Kind: state.ObjectDeployment, Namespace: from, Name: "web"})
		require.Len(t, revisions, 1)
		assert.EqualValues(t, 7, state.RevisionNumber(revisions[0].Key()))
		cron, _ := found.View.FindObject(state.ObjectCronJob, from, "backup")
		assert.EqualValues(t, 1_800_003_600, cron.Status.Started.Unix())
		assert.Len(t, found.View.ObjectsOwnedBy(cron.Key()), 2)
		volume, _ := found.View.Volume("data." + from)
		assert.Equal(t, "ams", volume.Node)
	}
	var snapshot bytes.Buffer
	require.NoError(t, found.View.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, "testdata/"+level13, "state.json")), snapshot.String(), "a field is lost")
	assert.Subset(t, roundTripCommands(t, "testdata/"+level13), []state.Kind{state.KindChangeObjects, state.KindImportVolume})
}

func TestRaftFilesOfLevel14Open(t *testing.T) {
	const level14 = "bba3e538"
	found, err := quorum.Inspect(fixture.Unpack(t, level14, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	assert.Len(t, found.View.NeedingRoom(), 2)
	for _, from := range []string{"snapshot", "log"} {
		moved, _ := found.View.Pod(from + "-moved")
		require.NotNil(t, moved.Sleep)
		assert.True(t, moved.Sleep.HasRoom && moved.Sleep.Since.Unix() == 1_800_000_000)
	}
	var snapshot bytes.Buffer
	require.NoError(t, found.View.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, "testdata/"+level14, "state.json")), snapshot.String(), "a field is lost")
	assert.Contains(t, roundTripCommands(t, "testdata/"+level14), state.KindReportSleep)
}
