package workloads

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

// schedule puts the CronJob "tick". It returns a function that lists the minutes of all its runs so far, from the first on, and an
// invariant that must be passed along.
func (m *simMesh) schedule(image, spec string) (started func() []int, watch func()) {
	m.must(state.RaiseFeatureLevel{Level: state.LevelOperations})
	o := m.draft(state.ObjectCronJob, "tick", "", spec+", jobTemplate: {spec: {backoffLimit: 0, "+templated("restartPolicy: Never,"+runs(image))+"}}")
	o.Created = time.Now()
	m.put(o)
	var minutes []int
	seen := map[string]bool{}
	return func() []int { return minutes }, func() {
		for _, job := range m.View().ObjectsOwnedBy(o.Key()) {
			var minute int
			_, err := fmt.Sscanf(job.Name, "tick-%d", &minute)
			require.NoError(m.t, err)
			if !seen[job.UID] {
				seen[job.UID], minutes = true, append(minutes, minute-int(o.Created.Unix()/60))
			}
		}
	}
}

const everyMinute = "schedule: '* * * * *'"

func TestElectionsNeitherDoubleNorLoseARun(t *testing.T) {
	simulate(t, func(t *testing.T, m *simMesh) {
		runs, watch := m.schedule("succeeds", everyMinute+", successfulJobsHistoryLimit: 0")
		random := rand.New(rand.NewPCG(1, 2))
		for end := time.Now().Add(20 * time.Minute); time.Now().Before(end); {
			m.locked(func() { m.leader = "" })
			m.pass(time.Duration(random.IntN(20))*time.Second, watch)
			m.elect([]string{"ams", "fra", "nyc"}[random.IntN(3)])
			m.pass(time.Duration(2+random.IntN(20))*time.Second, watch)
		}
		assert.Equal(t, []int{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19}, runs()[:19])
	})
}

func TestAfterAnOutageOnlyTheLatestRunStarts(t *testing.T) {
	for spec, want := range map[string][]int{"": {1, 4, 5}, ", startingDeadlineSeconds: 20": {1, 5}} {
		simulate(t, func(t *testing.T, m *simMesh) {
			runs, watch := m.schedule("succeeds", everyMinute+spec)
			m.pass(90*time.Second, watch)
			m.locked(func() { m.leader = "" })
			m.pass(3*time.Minute, watch)
			p := planCronJob(m.View(), m.object(state.ObjectCronJob, "tick"), time.Now(), "u")
			assert.Equal(t, "RunMissed", p.events[0].Reason)
			m.elect("fra")
			m.pass(time.Minute, watch)
			assert.Equal(t, want, runs())
		})
	}
}

func TestConcurrencyPolicies(t *testing.T) {
	for policy, want := range map[string]struct{ runs, left int }{"Allow": {3, 3}, "Forbid": {1, 1}, "Replace": {3, 1}} {
		simulate(t, func(t *testing.T, m *simMesh) {
			runs, watch := m.schedule("runs", everyMinute+", concurrencyPolicy: "+policy)
			m.pass(210*time.Second, watch)
			assert.Len(t, runs(), want.runs, policy)
			assert.Len(t, m.names(), want.left, policy)
			if policy == "Forbid" { // the run that has waited starts late
				assert.Contains(t, m.object(state.ObjectCronJob, "tick").Status.Reason, "a run waits for Job tick-")
				m.must(state.ChangeObjects{Delete: []state.ObjectRef{{Key: m.View().Objects(state.ObjectJob)[0].Key()}}})
				m.pass(10*time.Second, watch)
				assert.Equal(t, []int{1, 3}, runs())
			}
		})
	}
}

func TestCronJobKeepsItsHistoryAndCanBeSuspended(t *testing.T) {
	for image, kept := range map[string]int{"succeeds": keptSucceeded, "fails": keptFailed} {
		simulate(t, func(t *testing.T, m *simMesh) {
			runs, watch := m.schedule(image, everyMinute)
			m.pass(330*time.Second, watch)
			m.schedule(image, everyMinute+", suspend: true")
			m.pass(3*time.Minute, watch)
			assert.Len(t, runs(), 5)
			assert.Len(t, m.names(), kept)
			newest := fmt.Sprint("tick-", m.object(state.ObjectCronJob, "tick").Status.Finished.Unix()/60)
			assert.True(t, slices.ContainsFunc(m.View().Objects(state.ObjectJob), func(o state.Object) bool { return o.Name == newest }))
		})
	}
}

func TestJobsThatNeverEndDoNotPileUp(t *testing.T) {
	m := newMesh(t, 0)
	m.schedule("runs", everyMinute)
	for minute := range maxActiveJobs + 2 {
		o := m.object(state.ObjectCronJob, "tick")
		if p := planCronJob(m.View(), o, o.Created.Add(time.Duration(minute+1)*time.Minute), fmt.Sprint("u", minute)); len(p.change.Status) > 0 {
			m.must(p.change)
		}
	}
	assert.Len(t, m.View().Objects(state.ObjectJob), maxActiveJobs)
	assert.Equal(t, "a run waits, because 100 Jobs have not finished", m.object(state.ObjectCronJob, "tick").Status.Reason)
}
