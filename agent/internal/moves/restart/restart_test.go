package restart

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/moves/coldmove"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/test/fixture"
)

// mesh records its calls, and fails each of failing once. The caller leaves during the first.
type mesh struct {
	idle           bool
	calls, failing []string
	leave          context.CancelFunc
}

func (m *mesh) call(ctx context.Context, name string) error {
	m.leave()
	m.calls = append(m.calls, name)
	if at := slices.Index(m.failing, name); at >= 0 {
		m.failing = slices.Delete(m.failing, at, at+1)
		return errors.New("the link is down")
	}
	return ctx.Err()
}

func (m *mesh) InspectPod(context.Context, state.Pod) (coldmove.Info, error) {
	return coldmove.Info{Idle: m.idle}, nil
}

func (m *mesh) MovePod(ctx context.Context, _ state.Pod, node string) (int64, error) {
	return 1, m.call(ctx, "send "+node)
}

func (*mesh) CheckMemoryVolumes(state.Pod) error { return nil }

func (*mesh) Started(api.Move) {}
func (*mesh) Event(api.Event)  {}

type host struct {
	*mesh
	node string
}

func (h host) StopPod(ctx context.Context, _ string, _ time.Duration) error {
	return h.call(ctx, "stop "+h.node)
}
func (h host) StartPod(ctx context.Context, _ string) error { return h.call(ctx, "start "+h.node) }

// newMover returns the Mover of nyc, in a mesh that has the pod db on ams.
func newMover(t *testing.T, dir string, calls *mesh) (*Mover, state.Pod) {
	ledger := &agenttest.Instant{Machine: state.New()}
	ledger.Commit(t, state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")}, state.RegisterNode{Node: state.Node{Name: "ams", Site: "ams"}},
		state.CreatePod{
			Name: "db", UID: "uid", Node: "ams", Manifest: []byte(`{}`),
			Containers: []state.Container{{Name: "db", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
		})
	n := &node.Node{Name: "nyc", StateDir: dir, RunDir: t.TempDir()}
	require.NoError(t, n.MakeDirs())
	p, _ := ledger.View().PodByUID("uid")
	return &Mover{
		Node: n, Tasks: task.NewGroup(t.Context()), Host: func(name string) Host { return host{calls, name} }, Cold: calls, View: ledger.View,
		Commit: (&cluster.Proposer{State: ledger}).Commit, Readiness: func() cluster.Readiness { return agenttest.Away() },
	}, p
}

func TestARestartLeavesThePodRunning(t *testing.T) {
	for name, c := range map[string]struct {
		mesh        mesh
		calls, cure string
	}{
		"all is well":     {calls: "stop ams, send fra, start fra"},
		"it was stopped":  {mesh: mesh{idle: true}, calls: "send fra"},
		"the stop fails":  {mesh: mesh{failing: []string{"stop ams"}}, calls: "stop ams, start ams", cure: "stays on ams with its files$"},
		"no files arrive": {mesh: mesh{failing: []string{"send fra"}}, calls: "stop ams, send fra, start ams", cure: "stays on ams with its files$"},
		"the source is cut off": {
			mesh:  mesh{failing: []string{"send fra", "start ams", "start ams"}},
			calls: "stop ams, send fra, start ams, start ams, start ams", cure: "nyc keeps trying to start it$",
		},
		// This fake mesh still names ams as the owner.
		"it does not start": {mesh: mesh{failing: []string{"start fra"}}, calls: "stop ams, send fra, start fra, start ams", cure: "nyc keeps trying to start it$"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, leave := context.WithCancel(t.Context())
				defer leave()
				c.mesh.leave = leave
				m, db := newMover(t, t.TempDir(), &c.mesh)
				_, err := m.Move(ctx, db, "fra", &c.mesh)
				m.Tasks.Wait()
				require.Equal(t, c.calls, strings.Join(c.mesh.calls, ", "))
				require.NoFileExists(t, m.Node.StatePath(node.RestartsDir, db.UID))
				if c.cure == "" {
					require.NoError(t, err)
					return
				}
				require.ErrorContains(t, err, "the link is down")
				require.Regexp(t, c.cure, api.AsError(err).Cure)
			})
		})
	}
}

func TestFormatOfPendingRestarts(t *testing.T) {
	fixture.Format(t, "pending-restarts", func(dir string) error {
		m, db := newMover(t, dir, nil)
		return errors.Join(m.markPending(db.UID), m.markPending("deleted"))
	}, func(t *testing.T, dir string) {
		synctest.Test(t, func(t *testing.T) {
			calls, caughtUp := &mesh{leave: func() {}}, make(chan struct{})
			m, db := newMover(t, dir, calls)
			require.NoError(t, m.Recover(caughtUp))
			_, err := m.Move(t.Context(), db, "fra", calls)
			require.ErrorContains(t, err, "an earlier restart has not ended")
			close(caughtUp)
			m.Tasks.Wait()
			require.Equal(t, []string{"start ams"}, calls.calls)
			require.NoError(t, os.Remove(m.Node.StatePath(node.RestartsDir)), "a marker is left")
		})
	})
}
