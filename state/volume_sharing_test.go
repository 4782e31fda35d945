package state

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// sharingMesh has the ReadWriteOnce claims data and logs, and the ReadWriteOncePod claim own.
func sharingMesh(t *testing.T, pods ...Command) *Machine {
	m := small(t)
	m.t.level = LevelWorkloads
	for name, mode := range map[string]string{"data": "ReadWriteOnce", "logs": "ReadWriteOnce", "own": "ReadWriteOncePod"} {
		o := newObject(ObjectClaim, DefaultNamespace, name)
		o.Manifest = fmt.Appendf(nil, `{"spec":{"accessModes":[%q]}}`, mode)
		stored(t, m, o)
	}
	must(t, m, Reign{Server: "fra", Term: 3})
	applyAll(t, m, pods...)
	return m
}

func mounting(name string, readOnly bool, volumes ...string) CreatePod {
	var mounts, claims []string
	for _, v := range volumes {
		mounts = append(mounts, fmt.Sprintf(`{"name":%q,"readOnly":%t}`, v, readOnly))
		claims = append(claims, fmt.Sprintf(`{"name":%q,"persistentVolumeClaim":{"claimName":%[1]q}}`, v))
	}
	c := creation(name, "ams")
	c.Needs.Volumes = volumes
	c.Manifest = fmt.Appendf(nil, `{"spec":{"containers":[{"volumeMounts":[%s]}],"volumes":[%s]}}`, strings.Join(mounts, ","), strings.Join(claims, ","))
	return c
}

func writing(name string) CreatePod { return mounting(name, false, "data") }

func reading(name string) CreatePod { return mounting(name, true, "data") }

func withStandby(c CreatePod) CreatePod {
	c.Failover, c.Standby = FailoverStandby, &Standby{Every: time.Second}
	return c
}

// ofJob creates the pod of a Job, and returns the command that finishes it.
func ofJob(t *testing.T, m *Machine, c CreatePod) (finish Command) {
	o := newObject(ObjectPod, DefaultNamespace, c.Name)
	o.Owner = stored(t, m, newObject(ObjectJob, DefaultNamespace, c.Name)).Key()
	o = stored(t, m, o)
	c.Object = o.Version()
	must(t, m, c)
	return ChangeObjects{Status: []StatusChange{{Key: o.Key(), UID: o.UID, Status: ObjectStatus{Finished: time.Unix(7, 0)}}}}
}

func requireHolder(t *testing.T, m *Machine, node, pod string) {
	t.Helper()
	volume, _ := m.View().Volume("data")
	require.Equal(t, Volume{Name: "data", Node: node, Pod: pod}, volume)
}

func podNamed(m *Machine, name string) *Pod {
	p, _ := m.View().Pod(name)
	return &p
}

func TestOnlyAReadWriteOnceClaimIsShared(t *testing.T) {
	m := sharingMesh(t, reading("web"), mounting("a", false, "own"), mounting("b", false, "undeclared"))
	db := writing("db")
	require.Equal(t, "ams", Schedule(m.View(), Request{Needs: db.Needs, Manifest: db.Manifest}).Node)
	must(t, m, db)
	requireHolder(t, m, "ams", "db")
	refuses(t, m, mounting("c", true, "own"), "used by pod a (to share it, apply a PersistentVolumeClaim")
	refuses(t, m, mounting("c", true, "undeclared"), "used by pod b (to share it, apply a PersistentVolumeClaim")

	must(t, m, MarkDeleting{Name: "db"})
	refuses(t, m, writing("next"), "db, which is being removed")
	must(t, m, DeletePod{"db", "db"})
	requireHolder(t, m, "ams", "web")
	applyAll(t, m, MarkDeleting{Name: "web"}, writing("next"))
	for i := range MaxGroup - 2 {
		must(t, m, reading(fmt.Sprint("r", i)))
	}
	refuses(t, m, reading("last"), "at most 32")
}

func TestSharersMoveAndReturnTogether(t *testing.T) {
	m := sharingMesh(t, writing("db"), writing("web"))
	require.Empty(t, Schedule(m.View(), Request{Pod: podNamed(m, "db")}).Node)
	require.Equal(t, "nyc", Schedule(m.View(), Request{Pod: podNamed(m, "db"), Planned: map[string]string{"web": "nyc"}}).Node)
	refuses(t, m, Reserve{Migration: "m", Pod: "web", Source: "ams", Target: "fra"}, "pod db uses volume data too")
	applyAll(t, m, CreateGroup{Group: "g", Pods: []string{"web", "db"}}, reserveMember("db"))
	refuses(t, m, Reserve{Migration: "m", Pod: "web", Source: "ams", Target: "nyc", Group: "g"}, "must go along")
	refuses(t, m, reading("late"), "which is moving")
	applyAll(t, m, reserveMember("web"), verifyMember("db"), verifyMember("web"))
	require.Equal(t, Activated, must(t, m, Return{Migration: "db", Node: "fra"}).Migration.Phase)
	requireHolder(t, m, "fra", "db")

	back := reopened(t, m)
	must(t, back, Return{Migration: "web", Node: "fra", Ran: true})
	requireHolder(t, back, "ams", "db")
	require.True(t, back.View().Owns("ams", "db", 3) && back.View().Owns("ams", "web", 3))
	require.Equal(t, OriginFrozen, podNamed(back, "web").Origin.Kind)

	must(t, m, Complete{Migration: "web", Node: "fra"})
	refuses(t, m, Return{Migration: "db", Node: "fra"}, "can't go back")
}

func TestIdleSharersStayBehindAndFollow(t *testing.T) {
	m := sharingMesh(t)
	finish := ofJob(t, m, writing("setup"))
	applyAll(t, m, writing("db"), writing("tool"), StopPod{Name: "tool", UID: "tool", Stopped: true}, finish)
	requireHolder(t, m, "ams", "db")
	must(t, m, Reserve{Migration: "m", Pod: "db", Source: "ams", Target: "fra"})
	start := StopPod{Name: "tool", UID: "tool"}
	refuses(t, m, start, "which is moving")
	applyAll(t, m, Activate{"m", "fra", 2}, Complete{Migration: "m", Node: "fra"})
	refuses(t, m, start, "drover migrate tool --restart --to fra")
	require.Equal(t, "fra", Schedule(m.View(), Request{Pod: podNamed(m, "tool")}).Node)
	must(t, m, BeginColdMove{ID: "c", Source: "ams", Target: "fra", UID: "tool", Epoch: 1})
	require.Empty(t, m.View().ColdMoves()[0].Volumes, "its target would delete them first")
	applyAll(t, m, EndColdMove{ID: "c", Commit: true}, start)
	requireHolder(t, m, "fra", "db")
}

func TestACheckpointReplacesNoVolumeInUse(t *testing.T) {
	m := sharingMesh(t, writing("db"), reading("web"), StopPod{Name: "db", UID: "db", Stopped: true})
	restore, removed := RestorePod{UID: "db", Epoch: 1, From: "ams", To: "fra", Checkpoint: "c"}, writing("old")
	removed.Checkpoint, removed.Addr = "c", podNamed(m, "web").Addr.Next()
	refuses(t, m, restore, "which pod web uses too")
	refuses(t, m, removed, "which pod web uses too")
	applyAll(t, m, StopPod{Name: "web", UID: "web", Stopped: true}, restore)
	requireHolder(t, m, "fra", "db")
}

func TestReadersDelayNoFailover(t *testing.T) {
	for _, updating := range []bool{false, true} {
		m, db := sharingMesh(t, writing("tool")), withStandby(writing("db"))
		db.Object = stored(t, m, claiming("db", "data")).Version()
		refuses(t, m, db, "pod tool can write volume data too")
		applyAll(t, m, StopPod{Name: "tool", UID: "tool", Stopped: true}, db, reading("web"))
		refuses(t, m, StopPod{Name: "tool", UID: "tool"}, "must mount it readOnly")
		refuses(t, m, Replicate{UID: "web", Standby: db.Standby}, "has a standby of volume data")
		applyAll(t, m, KeepStandby{UID: "db", Epoch: 1, Owner: "ams", Node: "fra", Checkpoint: "s", Taken: time.Unix(5, 0)})
		if updating {
			applyAll(t, m, ReplacePod{"db", "db", db.Object}, DeletePod{"db", "db"})
		}
		ofJob(t, m, reading("backup"))

		require.Empty(t, loseAms(t, m))
		require.Len(t, m.View().VolumesAt("fra"), 1)
		require.Equal(t, "data", copyOfKind(t, m, CopyLeft).Volume)
		require.True(t, podNamed(m, "backup").Deleting)
		require.Equal(t, "its volume data has failed over to fra", podNamed(m, "web").StopReason)
	}
}

func TestTheLastPodToStopTakesTheVolumeAlong(t *testing.T) {
	m := sharingMesh(t, writing("db"), reading("web"), StopPod{Name: "db", UID: "db", Stopped: true}, StopPod{Name: "web", UID: "web", Stopped: true})
	requireHolder(t, m, "ams", "web")
}

func TestAFrozenReaderDoesNotOutliveAFailoverToTheSource(t *testing.T) {
	m := sharingMesh(t, withStandby(writing("db")), reading("web"), CreateGroup{Group: "g", Pods: []string{"web", "db"}},
		reserveMember("db"), reserveMember("web"), verifyMember("db"), verifyMember("web"))
	commands, _ := Failovers(m.View(), Loss{Nodes: []string{"fra"}, Term: 3})
	applyAll(t, m, commands...)
	requireHolder(t, m, "ams", "db")
	require.Empty(t, m.View().OpenMigrations())
	require.True(t, podNamed(m, "web").Stopped)
}

func TestRebalancingMovesSharersInOneStep(t *testing.T) {
	m := withMembers(t, nil).draft()
	stored(t, m, newObject(ObjectClaim, DefaultNamespace, "data"))
	for _, name := range []string{"db", "backup"} {
		must(t, m, annotatedPod(name, "nyc", Needs{Volumes: []string{"data"}}))
	}
	r := RebalanceRequest{Measured: measuredWith(clientsAt("db", "fra", 500))}
	steps := PlanRebalance(m.View(), r).Steps
	require.Len(t, steps, 1)
	require.Regexp(t, "backup>fra.*db>fra|db>fra.*backup>fra", stepWords(steps))
	require.NoError(t, CheckStep(m.View(), r, steps[0]))
}

// sharingCommands returns commands for one step of a pod's life. Many are refused.
func sharingCommands(rng *rand.Rand, v View, id string) []Command {
	name, node := fmt.Sprint("p", rng.IntN(4)), []string{"ams", "fra", "nyc"}[rng.IntN(3)]
	p, exists := v.Pod(name)
	if !exists {
		c := mounting(name, rng.IntN(2) == 0, [][]string{{"data"}, {"logs"}, {"data", "logs"}}[rng.IntN(3)]...)
		if c.UID, c.Node = id, node; rng.IntN(4) == 0 {
			c = withStandby(c)
		}
		return []Command{c}
	}
	lose, _ := Failovers(v, Loss{Nodes: []string{p.Node}, Term: 3})
	if g, moving := v.Migration(p.Migration); moving {
		verify := []Command{AdvanceMember{g.ID, g.Target, MemberVerified}, Activate{g.ID, g.Target, g.Epoch}}
		return [][]Command{
			verify, verify, verify, lose, {Abort{Migration: g.ID}}, {Complete{g.ID, g.Target}}, {Return{Migration: g.ID, Node: g.Target, Ran: node == "ams"}},
		}[rng.IntN(7)]
	}
	group, reserve := CreateGroup{Group: id}, []Command{}
	for _, member := range append(v.Sharers(p), p) {
		group.Pods = append(group.Pods, member.Name)
		reserve = append(reserve, Reserve{Migration: id + member.Name, Pod: member.Name, Source: p.Node, Target: node, Group: id})
	}
	var tidy []Command
	for _, g := range v.ColdMoves() {
		tidy = append(tidy, EndColdMove{g.ID, true}, EndColdMove{ID: g.ID}, ForgetColdMove{g.ID, g.Source}, ForgetColdMove{g.ID, g.Target})
	}
	for _, c := range v.Copies() {
		tidy = append(tidy, ReportCopy{Name: c.Name, Node: c.Node, Gone: true})
	}
	all := [][]Command{
		append([]Command{group}, reserve...), lose, tidy,
		{Reserve{Migration: id, Pod: name, Source: p.Node, Target: node}},
		{StopPod{Name: name, UID: p.UID, Stopped: !p.Stopped}},
		{DeletePod{name, p.UID}},
		{BeginColdMove{ID: id, Source: p.Node, Target: node, UID: p.UID, Epoch: p.Epoch}},
		{RestorePod{UID: p.UID, Epoch: p.Epoch, From: p.Node, To: node, Checkpoint: "c"}},
		{KeepStandby{UID: p.UID, Epoch: p.Epoch, Owner: p.Node, Node: node, Checkpoint: id, Taken: time.Unix(int64(v.Index()), 0)}},
	}
	return all[rng.IntN(len(all))]
}

func requireSoundSharing(t *testing.T, v View, failedOver bool, after any) {
	for _, volume := range v.Volumes() {
		users := v.VolumeUsers(volume.Name)
		protected := slices.ContainsFunc(users, Pod.NeedsLease)
		for _, p := range users {
			holds, writes := !p.Borrows(volume.Name), !p.Stopped && v.Writes(p, volume.Name)
			require.Equal(t, volume.Pod == p.UID, holds, after)
			require.True(t, holds || !p.NeedsLease() && !(protected && writes), after)
			require.True(t, p.Node == volume.Node || !holds && (p.Stopped || failedOver && !writes && p.Migration != ""), after)
			require.True(t, failedOver || p.StopReason == "", after)
		}
	}
	for _, g := range v.ColdMoves() {
		if p, ok := v.PodByUID(g.UID); ok && g.Phase == Reserved {
			require.Equal(t, p.HeldVolumes(), g.Volumes, after)
		}
	}
}

func TestNoPodWritesAVolumeOnTheWrongNode(t *testing.T) {
	together := 0
	for seed := range uint64(200) {
		m, rng, failedOver := sharingMesh(t), rand.New(rand.NewPCG(seed, 0)), false
		for step := range 200 {
			for _, c := range sharingCommands(rng, m.View(), fmt.Sprint("x", step)) {
				r := m.Apply(c)
				failedOver = failedOver || c.Kind() == KindFailover || c.Kind() == KindAbortAndFailover
				requireSoundSharing(t, m.View(), failedOver, []any{seed, step, c.Kind(), c})
				if r.Migration != nil && r.Migration.Returning != nil {
					together++
				}
			}
		}
		require.Equal(t, m.View().Pods(), reopened(t, m).View().Pods())
	}
	require.Greater(t, together, 50)
}
