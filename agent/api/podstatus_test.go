package api_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

func TestPodSummary(t *testing.T) {
	exited := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	exit := api.ContainerExit{Reason: "Error", Code: 1, At: exited}
	var (
		created   = api.Container{State: "Created"}
		running   = api.Container{State: "Running", Restarts: 3, LastExit: exit}
		done      = api.Container{State: "Exited"}
		first     = api.Container{State: "Exited", ExitCode: 1, LastExit: exit, NextRestart: exited}
		looping   = api.Container{State: "Exited", ExitCode: 1, LastExit: exit, NextRestart: exited.Add(10 * time.Second)}
		completed = api.Container{State: "Exited", LastExit: exit, NextRestart: exited}
		oldAgent  = api.Container{State: "Exited", ExitCode: 137, ExitReason: "OOMKilled"}
	)
	asInit := func(c api.Container) api.Container { c.Init = true; return c }
	for _, c := range []struct {
		want       string
		phase      api.PodPhase
		containers []api.Container
	}{
		{"Running", api.PodRunning, []api.Container{asInit(done), running, done}},
		{"Pending", api.PodPending, []api.Container{created}},
		{"Error", api.PodPending, []api.Container{first}},
		{"Completed", api.PodPending, []api.Container{completed}},
		{"OOMKilled", api.PodPending, []api.Container{oldAgent}},
		{"CrashLoopBackOff", api.PodRunning, []api.Container{running, looping}},
		{"Init:1/2", api.PodPending, []api.Container{asInit(done), asInit(running), created}},
		{"Init:CrashLoopBackOff", api.PodPending, []api.Container{asInit(looping), created}},
		{"Migrating", api.PodMigrating, []api.Container{running, looping}},
		{"Failed", api.PodFailed, []api.Container{oldAgent}},
	} {
		require.Equal(t, c.want, api.Pod{Phase: c.phase, Containers: c.containers}.Summary())
	}
}
