package state

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// armableMesh has the pods web and db on ams.
func armableMesh(t *testing.T, policy FailoverPolicy) *Machine {
	t.Helper()
	m := New()
	applyAll(t, m, SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	for _, name := range []string{"ams", "fra", "nyc"} {
		applyAll(t, m, RegisterNode{Node: Node{Name: name, Site: name, Version: VersionWithLevel("v1", LevelHandover)}})
	}
	applyAll(t, m, RaiseFeatureLevel{Level: LevelNAT})
	for _, c := range []Command{Arm{}, Disarm{}, Reserve{Armable: true}, Abort{Node: "ams"}, Abort{Promise: true}, ForgetNode{EndMoves: true}} {
		require.Contains(t, m.View().Gate(c).Reason, "feature level 12")
	}
	applyAll(t, m, RaiseFeatureLevel{Level: LevelHandover}, Reign{Server: "nyc", Term: 3, Lease: 6 * time.Second})
	for _, name := range []string{"web", "db"} {
		applyAll(t, m, CreatePod{
			Name: name, UID: name, Node: "ams", Manifest: []byte("{}"), Failover: policy,
			Containers: []Container{{Name: "main", Layers: []Digest{Digest("sha256:" + strings.Repeat("a", 64))}}},
		})
	}
	return m
}

func armedMesh(t *testing.T, policy FailoverPolicy) *Machine {
	t.Helper()
	m := armableMesh(t, policy)
	applyAll(t, m, Reserve{Migration: "m", Pod: "web", Source: "ams", Target: "fra", Armable: true}, Arm{Migration: "m", Node: "fra"})
	require.True(t, m.View().Owns("ams", "web", 1), "arming changes no owner")
	return m
}

func TestHowAnArmedMigrationEnds(t *testing.T) {
	var (
		activate = Activate{Migration: "m", Node: "fra", Epoch: 2}
		disarm   = Disarm{Migration: "m", Node: "fra", At: time.Unix(1, 0)}
		abort    = func(node string, promise bool) Abort { return Abort{Migration: "m", Node: node, Promise: promise} }
	)
	for name, c := range map[string]struct {
		commands []Command
		phase    MigrationPhase
		owner    string
		epoch    uint64
	}{
		"the source has not handed over":   {[]Command{abort("ams", true)}, Aborted, "ams", 1},
		"the target has not taken the pod": {[]Command{abort("ams", false), abort("fra", true)}, Aborted, "ams", 1},
		"nobody promises":                  {[]Command{abort("ams", false), abort("fra", false), abort("", false)}, Reserved, "ams", 1},
		"a third node can't promise":       {[]Command{abort("nyc", true)}, Reserved, "ams", 1},
		"a recall comes too late":          {[]Command{abort("ams", false), activate}, Activated, "fra", 2},
		"only the source knows":            {[]Command{disarm, abort("fra", false), abort("", false)}, Reserved, "ams", 1},
		"the lost target never had it":     {[]Command{disarm, abort("ams", true)}, Aborted, "ams", 1},
		"the lost target may have run it":  {[]Command{disarm, abort("ams", false)}, FailedOver, "ams", 3},
	} {
		t.Run(name, func(t *testing.T) {
			m := armedMesh(t, "")
			applyAll(t, m, c.commands...)
			g, _ := m.View().Migration("m")
			require.Equal(t, c.phase, g.Phase)
			require.True(t, m.View().Owns(c.owner, "web", c.epoch))
			pod, _ := m.View().Pod("web")
			require.Equal(t, c.phase == FailedOver, pod.Origin != nil, "a possible loss is recorded, and only that")
			require.Equal(t, c.phase == Activated || g.MayRunAtTarget(), m.Apply(activate).OK)
		})
	}
}

func TestArmAndDisarmRefuse(t *testing.T) {
	m, at := armedMesh(t, ""), time.Unix(1, 0)
	applyAll(t, m, Reserve{Migration: "plain", Pod: "db", Source: "ams", Target: "fra"})
	for want, c := range map[string]Command{
		"can't be armed":  Arm{Migration: "plain", Node: "fra"},
		"is not armed":    Disarm{Migration: "plain", Node: "fra", At: at},
		"is not to ams":   Disarm{Migration: "m", Node: "ams", At: at},
		"is missing":      Disarm{Migration: "m", Node: "fra"},
		"no migration":    Disarm{Migration: "other", Node: "fra", At: at},
		"failover policy": Disarm{Migration: "m", Term: 3, At: at},
	} {
		require.Contains(t, m.Apply(c).Reason, want)
	}
	require.False(t, m.Apply(Arm{Migration: "m", Node: "ams"}).OK)
	applyAll(t, m, Disarm{Migration: "m", Node: "fra", At: at})
	require.Contains(t, m.Apply(Arm{Migration: "m", Node: "fra"}).Reason, "is decided")
}

func TestTheLossOfOneEndFreesNoArmedPod(t *testing.T) {
	plan := func(m *Machine, lost ...string) (web Command) {
		commands, _ := Failovers(m.View(), Loss{Nodes: lost, Term: 3, At: time.Unix(1, 0)})
		for _, c := range commands {
			if f, ok := c.(Failover); !ok || f.UID != "db" {
				web = c
			}
		}
		return web
	}
	m := armedMesh(t, FailoverRestart)
	require.IsType(t, Disarm{}, plan(m, "fra"))
	require.IsType(t, Abort{}, plan(m, "ams"))
	applyAll(t, m, plan(m, "ams"))
	require.Nil(t, plan(m, "ams"), "it waits for the target")
	restart := AbortAndFailover{Migration: "m", UID: "web", Epoch: 1, From: "ams", To: "nyc", Term: 3, At: time.Unix(1, 0)}
	require.Contains(t, m.Apply(restart).Reason, "may be running at fra")

	applyAll(t, m, plan(m, "ams", "fra"))
	applyAll(t, m, restart)
}

func TestAGroupIsArmedAndRecalledAsOne(t *testing.T) {
	for target, arms := range map[string]bool{"fra": true, "nyc": false} {
		m := armableMesh(t, "")
		applyAll(t, m, CreateGroup{Group: "g", Pods: []string{"web", "db"}},
			Reserve{Migration: "web", Pod: "web", Source: "ams", Target: "fra", Group: "g", Armable: true})
		arm := Arm{Migration: "web", Node: "fra"}
		require.False(t, m.Apply(arm).OK, "a member is missing")
		applyAll(t, m, Reserve{Migration: "db", Pod: "db", Source: "ams", Target: target, Group: "g", Armable: true})
		require.Equal(t, arms, m.Apply(arm).OK)

		applyAll(t, m, AbortGroup{Group: "g", Reason: "cancelled"})
		for _, id := range []string{"web", "db"} {
			g, _ := m.View().Migration(id)
			require.Equal(t, arms, g.MayRunAtTarget() && g.Recalled)
			require.Equal(t, !arms, g.Phase == Aborted)
		}
	}
}
