package state

import (
	"bytes"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// groupMesh has the pods web and db on ams, and the open group g of both.
func groupMesh(t *testing.T) *Machine {
	m := New()
	applyAll(t, m, SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for _, name := range []string{"ams", "fra"} {
		applyAll(t, m, RegisterNode{Node: Node{Name: name, Site: name, Version: VersionWithLevel("v1", LevelPlacement)}})
	}
	for _, name := range []string{"web", "db"} {
		applyAll(t, m, CreatePod{
			Name: name, UID: name, Node: "ams", Manifest: []byte("{}"),
			Containers: []Container{{Name: "main", Layers: []Digest{Digest("sha256:" + strings.Repeat("a", 64))}}},
		})
	}
	for _, c := range []Command{CreateGroup{}, AbortGroup{}, AdvanceMember{}, reserveMember("web"), Abort{Group: "g"}} {
		require.Contains(t, m.View().Gate(c).Reason, "feature level 7")
	}
	applyAll(t, m, RaiseFeatureLevel{Level: LevelPlacement}, CreateGroup{Group: "g", Pods: []string{"web", "db"}})
	return m
}

func applyAll(t *testing.T, m *Machine, commands ...Command) {
	t.Helper()
	for _, c := range commands {
		r := m.Apply(c)
		require.True(t, r.OK, "%+v: %s", c, r.Reason)
	}
}

func reserveMember(pod string) Reserve {
	return Reserve{Migration: pod, Pod: pod, Source: "ams", Target: "fra", Group: "g"}
}

func verifyMember(pod string) AdvanceMember {
	return AdvanceMember{Migration: pod, Node: "fra", Stage: MemberVerified}
}

func TestTheFirstDecisionOfAGroupWinsForAll(t *testing.T) {
	steps := []Command{reserveMember("web"), verifyMember("web"), reserveMember("db"), verifyMember("db")}
	for _, abort := range []Command{
		AbortGroup{Group: "g", Reason: "disk full"},
		Abort{Migration: "web", UID: "web", Epoch: 2, Group: "g", Reason: "disk full"},
		Abort{Migration: "db", UID: "db", Epoch: 2, Group: "g", Reason: "disk full"},
	} {
		for after := range len(steps) + 1 {
			m, activated := groupMesh(t), after == len(steps)
			applyAll(t, m, steps[:after]...)
			var stored bytes.Buffer
			require.NoError(t, m.Snapshot(&stored))
			require.NoError(t, m.Restore(&stored))
			before := m.View()

			require.Equal(t, !activated, m.Apply(abort).OK, "%+v after %d steps", abort, after)
			for _, c := range steps {
				require.Equal(t, activated, m.Apply(c).OK, "%+v", c)
			}
			for _, pod := range m.View().Pods() {
				require.Equal(t, activated, m.View().Owns("fra", pod.UID, 2))
				require.Equal(t, activated, pod.Migration != "")
			}
			was, _ := before.Group("g")
			is, _ := m.View().Group("g")
			require.Empty(t, was.Reason, "an earlier view doesn't change")
			require.Equal(t, !activated, strings.Contains(is.Reason, "disk full"))
		}
	}
}

func TestGroupsRefuseBadCommands(t *testing.T) {
	m := groupMesh(t)
	applyAll(t, m, reserveMember("web"))
	for want, c := range map[string]Command{
		"only be activated with its group": Activate{Migration: "web", Node: "fra", Epoch: 2},
		`"ams" can't report`:               AdvanceMember{Migration: "web", Node: "ams", Stage: MemberVerified},
		"can't report stage 6":             AdvanceMember{Migration: "web", Node: "ams", Stage: MemberVerified + 1},
		`no group "h" with pod db`:         Reserve{Migration: "db", Pod: "db", Source: "ams", Target: "fra", Group: "h"},
		"another group":                    CreateGroup{Group: "g", Pods: []string{"a", "b"}},
		"twice":                            CreateGroup{Group: "h", Pods: []string{"a", "a"}},
		"2 to 32 pods":                     CreateGroup{Group: "h", Pods: make([]string, MaxGroup+1)},
	} {
		require.Contains(t, m.Apply(c).Reason, want)
	}
}

func TestAbandonedGroupsDoNotPushOutAMovingOne(t *testing.T) {
	m := groupMesh(t)
	applyAll(t, m, reserveMember("web"), verifyMember("web"))
	for i := range 2 * keptGroups {
		applyAll(t, m, CreateGroup{Group: fmt.Sprint("g", i), Pods: []string{"web", "db"}})
	}
	require.Len(t, m.t.groups, keptGroups)
	applyAll(t, m, reserveMember("db"), verifyMember("db"))
	require.True(t, m.View().Owns("fra", "web", 2))
}
