package state

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// startAgent registers a node as an agent of that level does. One of the first release advertises nothing.
func startAgent(name string, level FeatureLevel) RegisterNode {
	version := "v0"
	if level > LevelBase {
		version = VersionWithLevel("v1", level)
	}
	return RegisterNode{Node{Name: name, Site: "eu", Version: version}}
}

// upgraded returns the mesh of small with new agents on all nodes, and a join token. Its level is not raised yet.
func upgraded(t *testing.T) *Machine {
	m := small(t)
	for _, n := range m.View().Nodes() {
		must(t, m, startAgent(n.Name, LevelUpgrades))
	}
	must(t, m, CreateToken{ID: "t", Hash: testHash("t"), Uses: 1, Created: time.Unix(0, 0), Expires: time.Unix(9, 0)})
	return m
}

func joinAs(node string, level FeatureLevel) UseToken {
	return UseToken{ID: "t", Hash: testHash("t"), Node: node, Key: testHash(node), At: time.Unix(1, 0), FeatureLevel: level}
}

func TestTheLevelRisesOnlyWhenEveryMemberHasIt(t *testing.T) {
	m, raise := upgraded(t), RaiseFeatureLevel{Level: LevelUpgrades}
	require.Equal(t, LevelBase, m.View().FeatureLevel(), "upgrading all nodes doesn't raise it")

	must(t, m, startAgent("fra", LevelBase)) // rolled back
	must(t, m, joinAs("syd", LevelBase))
	require.Equal(t, Result{
		Reason: "not all nodes support feature level 1: fra (version v0, level 0), syd (its agent has not registered)",
		Cure:   "upgrade drover on fra, syd and restart the agent there; if a host is gone for good: drover node rm NODE",
	}, m.Apply(raise))
	require.NotContains(t, string(snapshotOf(t, m.View())), "featureLevel", "the first release could not read the snapshot")

	must(t, m, startAgent("fra", LevelUpgrades))
	must(t, m, ForgetNode{Name: "syd"})
	require.Contains(t, m.View().Gate(raise, "ams", "sin").Reason, ": sin (its agent has not registered)", "a server that only Raft knows")
	require.False(t, m.Apply(RaiseFeatureLevel{Level: LevelBase}).OK)
	require.False(t, m.Apply(RaiseFeatureLevel{Level: LevelUpgrades + 1}).OK)
	for range 2 {
		must(t, m, raise)
		require.Equal(t, LevelUpgrades, m.View().FeatureLevel())
	}
	m, err := restored(m)
	require.NoError(t, err)
	require.Equal(t, LevelUpgrades, m.View().FeatureLevel())
}

func TestTheLevelNeverFalls(t *testing.T) {
	m := New()
	must(t, m, startAgent("ams", 2))
	must(t, m, RaiseFeatureLevel{Level: 2})
	must(t, m, RaiseFeatureLevel{Level: 1})
	require.EqualValues(t, 2, m.View().FeatureLevel())
}

func TestAnOldAgentIsRefused(t *testing.T) {
	m := upgraded(t)
	must(t, m, RaiseFeatureLevel{Level: LevelUpgrades})
	const tooOld = "node %[1]s is too old for this mesh: its drover has feature level 0, and the mesh is at level 1; upgrade drover on %[1]s"
	require.Equal(t, fmt.Sprintf(tooOld, "fra"), m.Apply(startAgent("fra", LevelBase)).Reason)
	require.Equal(t, fmt.Sprintf(tooOld, "syd"), m.Apply(joinAs("syd", LevelBase)).Reason)

	must(t, m, joinAs("syd", LevelUpgrades+1)) // the refusal has not used up the token
	must(t, m, startAgent("syd", LevelUpgrades+1))
}

func TestTheGateSaysWhatToUpgrade(t *testing.T) {
	m, join := upgraded(t), joinAs("syd", LevelUpgrades)
	const reason = "checking the feature level of a joining host needs feature level 1, and the mesh is at level 0"
	must(t, m, startAgent("fra", LevelBase))
	require.Equal(t, Result{Reason: reason, Cure: "upgrade drover on fra, then run: drover mesh upgrade"}, m.View().Gate(join))
	must(t, m, startAgent("fra", LevelUpgrades))
	require.Equal(t, Result{Reason: reason, Cure: "run: drover mesh upgrade"}, m.Apply(join))
	must(t, m, RaiseFeatureLevel{Level: LevelUpgrades})
	must(t, m, join)
}

func TestASnapshotOfAnUnknownLevelIsRefused(t *testing.T) {
	m := New()
	must(t, m, RaiseFeatureLevel{Level: MaxFeatureLevel + 1})
	require.ErrorContains(t, New().Restore(bytes.NewReader(snapshotOf(t, m.View()))), "upgrade drover on this node")
}

// FuzzAgentVersion checks that the advertised level survives registration whatever the version is.
func FuzzAgentVersion(f *testing.F) {
	for _, version := range []string{"", "v1.2", "v1+level.7", "+level.", "+level.99999999999", strings.Repeat("é", 200), strings.Repeat("\xff.", 90)} {
		f.Add(version, uint32(12))
	}
	f.Fuzz(func(t *testing.T, version string, level uint32) {
		plain, _ := Node{Version: version}.Agent()
		require.True(t, strings.HasPrefix(version, plain))

		m := New()
		must(t, m, RegisterNode{Node{Name: "ams", Site: "eu", Version: VersionWithLevel(version, FeatureLevel(level))}})
		gotVersion, gotLevel := m.View().Nodes()[0].Agent()
		require.EqualValues(t, level, gotLevel)
		require.True(t, strings.HasPrefix(strings.ToValidUTF8(version, "?"), gotVersion), gotVersion)
	})
}
