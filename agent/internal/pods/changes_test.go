package pods

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/failover/standby"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/pods/probe"
	"github.com/drover-mesh/drover/agent/internal/pods/supervisor"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// countedState counts the passes of loops, each of which takes a view.
type countedState struct {
	cluster.State
	view  state.View
	views atomic.Int64
}

func (s *countedState) View() state.View { s.views.Add(1); return s.view }

func (*countedState) Watch(context.Context) <-chan struct{} { return nil }

func notArriving(string) bool { return false }

func TestAChangeWakesTheSupervisorAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		committed := &countedState{}
		su := &supervisor.Supervisor{Node: &node.Node{Name: "ams"}, State: committed, Changed: new(task.Signal)}
		go su.Run(t.Context(), notArriving)
		<-time.After(task.Interval / 2)
		require.EqualValues(t, 1, committed.views.Load(), "a node without pods does not poll")
		su.Changed.Notify()
		synctest.Wait()
		require.EqualValues(t, 2, committed.views.Load())
	})
}

func TestAnIdleNodesWorkDoesNotGrowWithOtherNodesPods(t *testing.T) {
	const others = 5000
	committed := &countedState{}
	for i := range others {
		committed.view = committed.view.WithPod(state.Pod{Name: strconv.Itoa(i), UID: strconv.Itoa(i), Node: "fra"})
	}
	synctest.Test(t, func(t *testing.T) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		changed := new(task.Signal)
		su := &supervisor.Supervisor{Node: &node.Node{Name: "ams"}, State: committed, Changed: changed}
		go su.Run(t.Context(), notArriving)
		go su.RunInputs(t.Context(), notArriving)
		go (&probe.Manager{Node: "ams", State: committed, Changed: changed}).Run(t.Context())
		go (&standby.Manager{Node: su.Node, State: committed}).RunReplicas(t.Context())
		go watchOwn(t.Context(), committed, "ams", changed)
		<-time.After(time.Minute)
		runtime.ReadMemStats(&after)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(others*reflect.TypeFor[state.Pod]().Size()), "less than one copy of the pods")
	})
}

func TestOnlyCommitsAboutItsOwnPodsWakeANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		committed, changed := &agenttest.Instant{Machine: agenttest.ThreeNodes(t, "redis").Machine}, new(task.Signal)
		p, _ := committed.View().Pod("redis")
		go watchOwn(t.Context(), committed, p.Node, changed)
		synctest.Wait()
		wakes := func(c state.Command) bool {
			signals := changed.Watch(t.Context())
			r, err := committed.Propose(t.Context(), c)
			require.NoError(t, err)
			require.True(t, r.OK, r.Reason)
			synctest.Wait()
			return len(signals) > 0
		}
		require.False(t, wakes(state.CordonNode{Name: p.Node, Cordoned: true}))
		require.True(t, wakes(state.DeletePod{Name: p.Name, UID: p.UID}))
	})
}

func TestAnExitFileIsSignalled(t *testing.T) {
	dir, changed, ended := t.TempDir(), new(task.Signal), make(chan error)
	draft := filepath.Join(dir, "draft")
	require.NoError(t, os.WriteFile(draft, []byte("0"), 0o600))
	signals := changed.Watch(t.Context())
	go func() { ended <- watchExits(t.Context(), dir, changed) }()
	t.Cleanup(func() { require.NoError(t, <-ended) })
	<-signals // the watch has begun
	require.NoError(t, os.Rename(draft, filepath.Join(dir, "container")))
	require.Eventually(t, func() bool { return len(signals) > 0 }, time.Minute, time.Millisecond)
}
