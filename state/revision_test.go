package state

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func operationsMesh(t *testing.T) *Machine {
	m := New()
	applyAll(t, m, RegisterNode{Node: Node{Name: "ams", Site: "ams", Version: VersionWithLevel("v1", LevelOperations)}}, RaiseFeatureLevel{Level: LevelHandover})
	return m
}

func bareObject(kind ObjectKind, name string, owner Object) Object {
	return Object{Kind: kind, Namespace: "shop", Name: name, UID: "u-" + name, Manifest: []byte("{}"), Owner: owner.Key()}
}

func TestRevisionsGoWithTheirWorkload(t *testing.T) {
	m, web := operationsMesh(t), bareObject(ObjectDeployment, "web", Object{})
	revision := func(n int64) Object { return bareObject(ObjectRevision, RevisionKey(web, n).Name, web) }
	refuses(t, m, putObjects(web, revision(1)), "needs feature level 13")
	applyAll(t, m, RaiseFeatureLevel{Level: LevelOperations}, putObjects(web, revision(10), revision(9), bareObject(ObjectPod, "web-0", web)))
	refuses(t, m, putObjects(bareObject(ObjectJob, "sum", web)), "can't own")

	all := m.View().Revisions(web.Key())
	require.Len(t, all, 2)
	assert.Equal(t, []int64{9, 10}, []int64{RevisionNumber(all[0].Key()), RevisionNumber(all[1].Key())})
	assert.Len(t, m.View().ObjectsOwnedBy(web.Key()), 1)
	must(t, m, deletion(web))
	assert.Empty(t, m.View().Objects(""))
}

// A former leader's command may arrive after the run has finished, and its Job is gone.
func TestARunOfACronJobStartsOnce(t *testing.T) {
	m, cron := operationsMesh(t), bareObject(ObjectCronJob, "backup", Object{})
	refuses(t, m, putObjects(cron), "needs feature level 13")
	applyAll(t, m, RaiseFeatureLevel{Level: LevelOperations}, putObjects(cron))
	job, noon := bareObject(ObjectJob, "backup-1", cron), time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	run := func(last, due time.Time, generation uint64) Command {
		status := StatusChange{Key: cron.Key(), UID: cron.UID, LastRun: last, Status: ObjectStatus{ObservedGeneration: generation, Started: due}}
		return ChangeObjects{Put: []Object{job}, Status: []StatusChange{status}}
	}

	applyAll(t, m, run(time.Time{}, noon, 1), deletion(job))
	refuses(t, m, run(time.Time{}, noon, 1), "changed by another request")
	refuses(t, m, run(noon, noon.Add(time.Hour), 2), "changed by another request")
	applyAll(t, m, run(noon, noon.Add(time.Hour), 1), putObjects(bareObject(ObjectPod, "backup-1-0", job)), deletion(cron))
	assert.Empty(t, m.View().Objects(""))
}

func TestFindObjectTakesThePrintedName(t *testing.T) {
	m := operationsMesh(t)
	must(t, m, putObjects(bareObject(ObjectSecret, "db", Object{})))
	for given, want := range map[[2]string]bool{{"shop", "db"}: true, {"", "db.shop"}: true, {"shop", "db.shop"}: true, {"bank", "db.shop"}: false, {"", "db"}: false} {
		_, found := m.View().FindObject(ObjectSecret, given[0], given[1])
		assert.Equal(t, want, found, given)
	}
}
