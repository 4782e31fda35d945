package probe

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// mesh fails proposals with err, if that is set.
type mesh struct {
	agenttest.Instant
	err error
}

func (m *mesh) Propose(ctx context.Context, c state.Command) (state.Result, error) {
	if m.err != nil {
		return state.Result{}, m.err
	}
	return m.Instant.Propose(ctx, c)
}

func meshAt(t *testing.T, level state.FeatureLevel) (*mesh, state.Pod) {
	m := agenttest.ThreeNodes(t).Machine
	for _, n := range m.View().Nodes() {
		n.Version = state.VersionWithLevel("test", level)
		m.Apply(state.RegisterNode{Node: n})
	}
	require.True(t, m.Apply(state.RaiseFeatureLevel{Level: level}).OK)
	p, _ := m.View().Pod("plain")
	return &mesh{Instant: agenttest.Instant{Machine: m}}, p
}

func TestReporterCommitsOnlyTransitions(t *testing.T) {
	for _, level := range []state.FeatureLevel{state.LevelObjects, state.LevelNetwork} {
		m, p := meshAt(t, level)
		r := Reporter{Node: p.Node, Proposer: &cluster.Proposer{State: m}, Log: slog.New(slog.DiscardHandler)}
		for _, step := range []struct {
			name, move string
			container  api.Container
			err        error
			want       bool
		}{
			{name: "starting"},
			{name: "passes its probe", container: api.Container{Ready: true}, want: true},
			{name: "still passes", container: api.Container{Ready: true}, want: true},
			{name: "frozen for a checkpoint", container: api.Container{State: string(pod.Frozen)}, want: true},
			{name: "moving", move: "m-1", want: true},
			{name: "restarted without a quorum", container: api.Container{Ready: true, Restarts: 1}, err: errors.New("no leader"), want: true},
			{name: "the restart is not forgotten", container: api.Container{Ready: true, Restarts: 1}},
			{name: "passes again", container: api.Container{Ready: true, Restarts: 1}, want: true},
			{name: "fails its probe", container: api.Container{Restarts: 1}},
			{name: "moving while unready", move: "m-2"},
		} {
			r.ListPods = func(context.Context, bool) ([]api.Pod, error) {
				return []api.Pod{{UID: p.UID, Epoch: p.Epoch, Phase: api.PodRunning, Migration: step.move, Containers: []api.Container{step.container}}}, nil
			}
			before, want := m.View(), step.want && level == state.LevelNetwork
			m.err = step.err
			r.Report(t.Context())
			require.Equal(t, want, m.View().PodReady(p.UID), step.name)
			require.Equal(t, before.PodReady(p.UID) == want, before.Index() == m.View().Index(), step.name)
		}
	}
}

func TestAContainerKeepsItsReadinessUntilItsProbeHasAResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		committed, p := meshAt(t, state.LevelNetwork)
		m, c := Manager{State: committed}, pod.ContainerStatus{Name: "main", Starts: 1, Pid: 7}
		probes := pod.Probes{Readiness: &pod.Probe{Period: time.Second, Success: 1, Failure: 2}}
		report := func(ready bool) {
			committed.Machine.Apply(state.ReportReadiness{Node: p.Node, Pods: []state.Readiness{{UID: p.UID, Epoch: p.Epoch, Ready: ready}}})
		}
		require.False(t, m.Ready(p, c, probes), "a new pod")
		report(true)
		require.True(t, m.Ready(p, c, probes), "no worker has started yet")

		tgt := &target{run: runOf(p, c)}
		m.active = map[string]*target{host.RootID(p.UID, c.Name): tgt}
		ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
		defer cancel()
		var beforeEachProbe []bool
		worker{manager: &m, probe: func(context.Context, *pod.Probe) error {
			beforeEachProbe = append(beforeEachProbe, m.Ready(p, c, probes))
			return errors.New("bad")
		}}.run(ctx, probes, func(ready bool) { tgt.setReady(ready) })
		require.Equal(t, []bool{true, true, false}, beforeEachProbe)

		report(false)
		tgt.setReady(true)
		require.True(t, m.Ready(p, c, probes))
		c.Starts++
		require.False(t, m.Ready(p, c, probes), "the result is of an earlier run")
	})
}
