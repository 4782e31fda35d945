package recovery

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node/events/eventstest"
	"github.com/drover-mesh/drover/state"
)

// counts records what the metrics are told.
type counts struct {
	origins  []state.OriginKind
	stranded int
}

func (c *counts) FailedOver(origin state.OriginKind) { c.origins = append(c.origins, origin) }
func (c *counts) Stranded(pods int)                  { c.stranded = pods }

func newFailovers(l *agenttest.Leader, unreachable ...string) (*Failovers, *bytes.Buffer) {
	log := new(bytes.Buffer)
	return &Failovers{
		Counter: new(counts), Leader: l, Readiness: func() cluster.Readiness { return agenttest.Away(unreachable...) }, Log: slog.New(slog.NewTextHandler(log, nil)),
	}, log
}

func placement(t *testing.T, l *agenttest.Leader, pod string) (node string, epoch uint64) {
	t.Helper()
	p, ok := l.Machine.View().Pod(pod)
	require.True(t, ok)
	return p.Node, p.Epoch
}

func TestPodsOfLostNodeFailOver(t *testing.T) {
	l := agenttest.ThreeNodes(t, "redis", "shop")
	f, log := newFailovers(l, "ams")
	f.check()
	node, _ := placement(t, l, "redis")
	require.Equal(t, "fra", node, "no node is lost")

	l.Lost = []string{"fra"}
	f.check()
	for _, name := range []string{"redis", "shop"} {
		node, epoch := placement(t, l, name)
		require.Equal(t, "nyc", node, "the only reachable node")
		require.Equal(t, uint64(2), epoch)
	}
	node, epoch := placement(t, l, "plain")
	require.Equal(t, "fra", node, "without a policy it waits")
	require.Equal(t, uint64(1), epoch)
	p, _ := l.Machine.View().Pod("redis")
	require.Equal(t, state.OriginImage, p.Origin.Kind)
	require.Equal(t, "fra", p.Origin.From)
	require.Equal(t, 2, strings.Count(log.String(), "a pod is started elsewhere"))
	f.check()
	require.Equal(t, 2, strings.Count(log.String(), "\n"), "nothing more happens")
	require.Equal(t, &counts{origins: []state.OriginKind{state.OriginImage, state.OriginImage}}, f.Counter)
}

// A pod that fits nowhere waits, and the reason is logged once. It starts when a node becomes available.
func TestAPodThatFitsNowhereWaits(t *testing.T) {
	l := agenttest.ThreeNodes(t, "redis")
	for _, name := range []string{"ams", "nyc"} {
		l.Machine.Apply(state.CordonNode{Name: name, Cordoned: true})
	}
	l.Lost = []string{"fra"}
	f, log := newFailovers(l)
	f.Events = eventstest.NewLog(t)
	f.check()
	f.check()
	node, _ := placement(t, l, "redis")
	require.Equal(t, "fra", node)
	require.Equal(t, 1, strings.Count(log.String(), "nyc: it is cordoned"), log.String())
	require.Equal(t, &counts{stranded: 1}, f.Counter)

	l.Machine.Apply(state.CordonNode{Name: "nyc"})
	f.check()
	require.Equal(t, &counts{origins: []state.OriginKind{state.OriginImage}}, f.Counter)
	node, _ = placement(t, l, "redis")
	require.Equal(t, "nyc", node)
	require.Empty(t, f.lastStranded)
	emitted := eventstest.Emitted(f.Events)
	require.Len(t, emitted, 1)
	require.Regexp(t, "^Warning FailoverBlocked redis x1: .*nyc: it is cordoned", emitted[0])
}
