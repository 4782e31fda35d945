package recovery

import (
	"errors"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/custody/ownership"
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/node/events/eventstest"
	"github.com/drover-mesh/drover/agent/internal/transfer/paging"
	"github.com/drover-mesh/drover/agent/pager/fill"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
)

// withLostPager returns a node whose pod redis (u1) has lost its pager. Its runtime is empty, so killing a pod panics.
func withLostPager(t *testing.T) *Recovery {
	here, _ := agenttest.Placed(t)
	root, err := os.MkdirTemp("", "pagers") // short enough for a socket's path
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(root) })
	n, log := &node.Node{Name: "ams1", StateDir: t.TempDir()}, slog.New(slog.DiscardHandler)
	pods, mesh := host.New(n, &pod.Runtime{}, nil, slog.New(slog.DiscardHandler)), &agenttest.Lagging{Views: agenttest.Views{Next: []state.View{here, here}}}
	pagers, err := paging.NewPagers(paging.Config{Store: configs.PageStore{Dir: root}})
	require.NoError(t, err)
	p := &Recovery{
		Node: n, Driver: pods, State: mesh, Owner: &ownership.Owner{Node: n, State: mesh}, Pagers: pagers,
		Teardown: &teardown.Teardown{Node: n, Driver: pods, Pagers: pagers, Events: eventstest.NewLog(t)}, Log: log,
	}
	agenttest.DeadPager(t, p.Pagers.Dir("u1"))
	return p
}

// A move is undone because the pager was killed, and the next move brings the pod again. Failing the first copy must not kill
// the second.
func TestMemoryLossDoesNotKillLaterCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := withLostPager(t)
		arrives := true
		require.NoError(t, p.FailMemoryLost(t.Context(), "u1", fill.ErrLost, func(uid string) bool {
			was := arrives
			arrives = false
			require.NoError(t, os.RemoveAll(p.Pagers.Dir(uid)))
			return was
		}))
		require.Empty(t, p.Teardown.Failure("u1"))
		require.False(t, p.Owner.Busy("u1"))
		require.Empty(t, eventstest.Emitted(p.Teardown.Events))
	})
}

// If an agent is killed while it stops such a pod, the next agent finishes the job.
func TestMemoryLossSurvivesAgentKill(t *testing.T) {
	p := withLostPager(t)
	for range 2 {
		require.Panics(t, func() {
			_ = p.FailMemoryLost(t.Context(), "u1", errors.New("killed"), func(string) bool { return false })
		})
		require.Contains(t, p.Teardown.Failure("u1"), "killed")
	}
	require.Equal(t, []string{"Warning MemoryLost redis x1: stopped: memory that the pod still lacked is lost: killed"}, eventstest.Emitted(p.Teardown.Events))
}
