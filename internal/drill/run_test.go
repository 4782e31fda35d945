package drill

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/drill/report"
	"github.com/drover-mesh/drover/internal/drill/scenario"
	"github.com/drover-mesh/drover/internal/task"
)

const longCut = "{kind: partition, at: source.freeze, for: 5m}"

// simulate runs a subtest in virtual time. The drill must leave no registration or cordon.
func simulate(t *testing.T, name string, test func(t *testing.T, m *fakeMesh)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			m := newFakeMesh()
			test(t, m)
			for _, n := range m.nodes {
				assert.Zero(t, n.expires, "the registration on %s", n.Name)
				assert.False(t, n.Cordoned, "the cordon of %s", n.Name)
			}
		})
	})
}

func mustRun(ctx context.Context, t *testing.T, place Place, text string) *report.Report {
	t.Helper()
	r, err := Run(ctx, place, parse(t, text), Options{Progress: func(line string) { t.Log(line) }})
	require.NoError(t, err)
	return &r
}

func TestVerdicts(t *testing.T) {
	simulate(t, "steps wait for their faults and outlast the registration", func(t *testing.T, m *fakeMesh) {
		r := mustRun(t.Context(), t, m.place(), "steps: [{repeat: {times: 3, steps: [{move: {}, faults: [{kind: partition, after: 15s, for: 20s}]}]}}]")
		require.True(t, r.Passed)
		require.Len(t, r.Faults, 3)
		assert.Equal(t, 15*time.Second, r.Faults[1].Started.Sub(r.Steps[1].Started))
		assert.False(t, r.Steps[1].Started.Before(r.Faults[0].Ended))
		assert.NotEqual(t, "ams", r.Faults[1].Node, "source follows the pod")
	})
	simulate(t, "a move that fails before its fault", func(t *testing.T, m *fakeMesh) {
		m.moveErr = errors.New("the dump failed")
		r := mustRun(t.Context(), t, m.place(), moveWith(longCut))
		assert.Equal(t, []string{"faults-hit", "steps"}, r.Failed())
		assert.Contains(t, r.Faults[0].Detail, "did not reach source.freeze")
		assert.Empty(t, m.armed)
	})
	simulate(t, "a fault may abort a move", func(t *testing.T, m *fakeMesh) {
		m.moveErr = errors.New("the target is gone")
		r := mustRun(t.Context(), t, m.place(), moveWith("{kind: partition, for: 1s}"))
		assert.True(t, r.Passed)
		assert.Equal(t, "the target is gone", r.Steps[0].Error)
	})
	simulate(t, "a restarted agent retries the move", func(t *testing.T, m *fakeMesh) {
		m.moveErr = api.Errorf(api.Unavailable, "", "the agent went away")
		m.at(2*time.Second, func() { m.pod.Migration = "move-1.2" })
		m.at(50*time.Second, func() { m.pod.Migration, m.pod.Node = "", "fra" })
		r := mustRun(t.Context(), t, m.place(), moveWith("{kind: kill, process: agent}"))
		assert.True(t, r.Passed)
		assert.Empty(t, r.Steps[0].Error)
		assert.Equal(t, "move-1.2", r.Steps[0].Migration)
	})
	simulate(t, "a failover must happen", func(t *testing.T, m *fakeMesh) {
		m.pod.Failover = "restart"
		assert.Equal(t, []string{"steps"}, mustRun(t.Context(), t, m.place(), "steps: [{failover: {}}]").Failed())
	})
	simulate(t, "settling late", func(t *testing.T, m *fakeMesh) {
		m.at(time.Second, func() { m.pod.Phase = api.PodFrozen })
		m.at(15*time.Second, func() { m.pod.Phase = api.PodRunning })
		r := mustRun(t.Context(), t, m.place(), "steps: [{wait: 2s}, {move: {}}]\nchecks: {settleWithin: 10s}")
		assert.Equal(t, []string{"settled"}, r.Failed())
		assert.Len(t, r.Steps, 1)
	})
	simulate(t, "another drill registers first", func(t *testing.T, m *fakeMesh) {
		m.nodes["fra"].beginErr = errors.New("already running")
		_, err := Run(t.Context(), m.place(), parse(t, moveWith(longCut)), Options{})
		assert.ErrorContains(t, err, "already running")
	})
}

func TestStoppingHealsAndUndoes(t *testing.T) {
	stopped := func(t *testing.T, r *report.Report, verdict, why string) {
		t.Helper()
		assert.Equal(t, verdict, r.Verdict())
		assert.Contains(t, r.Stopped, why)
		require.Len(t, r.Faults, 1)
		assert.True(t, r.Faults[0].Healed)
		assert.Less(t, r.Faults[0].Ended.Sub(r.Started), 5*time.Second, "in virtual time")
	}
	simulate(t, "interrupt", func(t *testing.T, m *fakeMesh) {
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, errors.New("interrupted"))
		defer cancel()
		stopped(t, mustRun(ctx, t, m.place(), moveWith(longCut+",{kind: kill, process: agent, after: 1m}")), "stopped", "interrupted")
		assert.Equal(t, "web", m.canceled)
	})
	simulate(t, "halt during a drain", func(t *testing.T, m *fakeMesh) {
		m.at(time.Second, m.halt)
		stopped(t, mustRun(t.Context(), t, m.place(), "steps: [{drain: {node: source}, faults: ["+longCut+"]}]"), "stopped", "halted")
	})
	simulate(t, "timeout", func(t *testing.T, m *fakeMesh) {
		stopped(t, mustRun(t.Context(), t, m.place(), moveWith("{kind: partition, for: 1s}")+"timeout: 2s"), "stopped", "timeout of 2s")
	})
	simulate(t, "two copies", func(t *testing.T, m *fakeMesh) {
		m.at(time.Second, func() { m.twice = true })
		stopped(t, mustRun(t.Context(), t, m.place(), moveWith(longCut)), "failed", "single-copy")
	})
	simulate(t, "stop condition", func(t *testing.T, m *fakeMesh) {
		place, began := m.place(), time.Now()
		place.Dial = func(context.Context, string, string) (net.Conn, error) {
			if time.Since(began) > time.Second {
				return nil, errors.New("refused")
			}
			conn, _ := net.Pipe()
			return conn, nil
		}
		text := moveWith(longCut) + "checks: {probes: [{name: port, tcp: {port: 80}, maxFailures: 0}]}\nstopWhen: [port]"
		stopped(t, mustRun(t.Context(), t, place, text), "failed", "check port failed")
	})
	simulate(t, "a later step has become unsafe", func(t *testing.T, m *fakeMesh) {
		m.at(time.Second, func() { m.others = []api.Pod{{Name: "db", Node: "ams"}} })
		text := "steps: [{repeat: {times: 2, steps: [{wait: 2s, faults: [{kind: disk-full, for: 1s}]}]}}]"
		stopped(t, mustRun(t.Context(), t, m.place(), text), "stopped", "other pods: db on ams")
	})
}

// fakeLab reboots the node of each fault.
type fakeLab struct {
	mesh *fakeMesh
	held []string // the source's points during the injection
}

func (*fakeLab) Injects(f *droverv1.Fault) bool {
	return scenario.Fault{Kind: f.GetKind(), Process: f.GetProcess(), For: f.GetDuration().AsDuration()}.LabOnly()
}

func (l *fakeLab) Inject(_ context.Context, f *droverv1.Fault) (Heal, error) {
	defer l.mesh.lock()()
	n := l.mesh.nodes[f.GetNode()]
	l.held, n.err = l.mesh.nodes["ams"].status.GetHeldPoints(), errors.New("no power")
	return func(context.Context) (bool, string, error) {
		defer l.mesh.lock()()
		n.err, n.status = nil, &droverv1.DrillStatus{Enabled: true}
		return true, "rebooted", nil
	}, nil
}

func TestLabFaults(t *testing.T) {
	simulate(t, "power loss at a point", func(t *testing.T, m *fakeMesh) {
		place, lab := m.place(), &fakeLab{mesh: m}
		place.Lab = lab
		r := mustRun(t.Context(), t, place, moveWith(
			"{kind: power-loss, node: target, at: source.freeze, for: 20s},{kind: partition, node: target, at: source.freeze, for: 1m}"))
		assert.True(t, r.Passed)
		assert.Equal(t, []string{"source.freeze"}, lab.held)
		assert.Equal(t, "the node rebooted", r.Faults[1].Detail)
		assert.Equal(t, r.ID, m.nodes["fra"].status.GetDrill().GetId(), "it is registered again")
	})
}

// slowLab ends each fault 20 s late.
type slowLab struct{ fakeLab }

func (*slowLab) Inject(context.Context, *droverv1.Fault) (Heal, error) {
	return func(ctx context.Context) (bool, string, error) { return task.Sleep(ctx, 20*time.Second), "leaked", nil }, nil
}

func TestAnEvacuationHasUntilItsFaultEnds(t *testing.T) {
	for arrival, want := range map[time.Duration]string{70 * time.Second: "^$", 90 * time.Second: "move-1 was not complete", 0: "needs the annotation"} {
		simulate(t, arrival.String(), func(t *testing.T, m *fakeMesh) {
			place := m.place()
			place.Lab = &slowLab{}
			if arrival > 0 {
				m.at(30*time.Second, func() { m.pod.Migration = "move-1" })
				m.at(arrival, func() { m.pod.Migration, m.pod.Node = "", "fra" })
			}
			r := mustRun(t.Context(), t, place, "steps: [{evacuate: {}, faults: [{kind: memory-leak, memory: 1GiB, for: 1m}]}]")
			assert.Regexp(t, want, r.Steps[0].Error)
		})
	}
}
