package restart

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/internal/coldmove"
	"github.com/drover-mesh/drover/state"
)

// mesh records its calls, and fails some of them. The caller leaves during the first.
type mesh struct {
	idle           bool
	calls, failing []string
	leave          context.CancelFunc
}

func (m *mesh) call(ctx context.Context, name string) error {
	m.leave()
	if m.calls = append(m.calls, name); slices.Contains(m.failing, name) {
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

func TestARestartLeavesThePodRunningOrSaysHowToStartIt(t *testing.T) {
	for name, c := range map[string]struct {
		mesh        mesh
		calls, cure string
	}{
		"all is well":     {calls: "stop ams, send fra, start fra"},
		"it was stopped":  {mesh: mesh{idle: true}, calls: "send fra"},
		"the stop fails":  {mesh: mesh{failing: []string{"stop ams"}}, calls: "stop ams, start ams", cure: "stays on ams with its files$"},
		"no files arrive": {mesh: mesh{failing: []string{"send fra"}}, calls: "stop ams, send fra, start ams", cure: "stays on ams with its files$"},
		"the source is gone": {
			mesh: mesh{failing: []string{"send fra", "start ams"}}, calls: "stop ams, send fra, start ams", cure: "drover pod start db$",
		},
		"it does not start": {mesh: mesh{failing: []string{"start fra"}}, calls: "stop ams, send fra, start fra", cure: "drover pod start db$"},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			c.mesh.leave = leave
			m := Mover{Node: "nyc", Host: func(node string) Host { return host{&c.mesh, node} }, Cold: &c.mesh, View: state.New().View}
			_, err := m.Move(ctx, state.Pod{Name: "db", Node: "ams"}, "fra", &c.mesh)
			require.Equal(t, c.calls, strings.Join(c.mesh.calls, ", "))
			if c.cure == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, "the link is down")
			require.Regexp(t, c.cure, api.AsError(err).Cure)
		})
	}
}
