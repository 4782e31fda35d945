package drill

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

// groupMesh adds the pod db, which matches app=shop. A move's ID is its pod's name.
type groupMesh struct {
	*fakeMesh
	phases map[string]api.MigrationPhase
	db     api.PodPhase // after the move
}

func (m groupMesh) place() Place {
	m.others = []api.Pod{{Name: "db", Node: "ams", Phase: api.PodRunning}}
	return Place{Agent: func(string) Agent { return m }}
}

func (groupMesh) SelectPods(_ context.Context, _, selector string) ([]string, error) {
	return map[string][]string{"app=shop": {"db", "web"}, "drill=group": {"db"}}[selector], nil
}

func (m groupMesh) GetPod(ctx context.Context, name string) (api.Pod, error) {
	if name == "db" {
		return api.Pod{Name: name, Phase: m.db}, nil
	}
	return m.fakeMesh.GetPod(ctx, name)
}

func (groupMesh) MigrateGroup(_ context.Context, r api.GroupRequest, progress api.GroupProgress) (api.GroupReport, error) {
	progress.Grouped(api.GroupReport{ID: "g"})
	for _, pod := range r.Pods {
		progress.Started(api.Move{ID: pod, Pod: pod})
	}
	return api.GroupReport{}, nil
}

func (m groupMesh) GetMigration(_ context.Context, id string) (api.Migration, error) {
	return api.Migration{Phase: m.phases[id]}, nil
}

func TestGroupVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		web, db api.MigrationPhase
		after   api.PodPhase
		failed  []string
	}{
		"all moved":        {api.MigrationDone, api.MigrationDone, api.PodRunning, nil},
		"all aborted":      {api.MigrationAborted, api.MigrationAborted, api.PodRunning, nil},
		"one returned":     {api.MigrationReturned, api.MigrationDone, api.PodRunning, nil},
		"two decisions":    {api.MigrationAborted, api.MigrationDone, api.PodRunning, []string{"steps"}},
		"a companion died": {api.MigrationDone, api.MigrationDone, api.PodFailed, []string{"steps"}},
	} {
		simulate(t, name, func(t *testing.T, m *fakeMesh) {
			g := groupMesh{m, map[string]api.MigrationPhase{"web": c.web, "db": c.db}, c.after}
			r := mustRun(t.Context(), t, g.place(), "steps: [{move: {to: fra, with: app=shop}}]")
			assert.ElementsMatch(t, c.failed, r.Failed())
			assert.Equal(t, "web from ams to fra, with db", r.Steps[0].Detail)
		})
	}
	_, err := DryRun(t.Context(), groupMesh{fakeMesh: newFakeMesh()}.place(), parse(t, "steps: [{move: {with: app=bank}}]"), Options{})
	require.ErrorContains(t, err, "no other pod")
}
