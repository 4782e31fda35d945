package archives

import (
	"context"
	"log/slog"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/state"
)

func TestOnlyAbandonedImportsAreRemoved(t *testing.T) {
	m := state.New()
	for _, c := range []state.Command{
		state.RegisterNode{Node: state.Node{Name: "ams", Site: "ams", Version: state.VersionWithLevel("v1", state.MaxFeatureLevel)}},
		state.RaiseFeatureLevel{Level: state.MaxFeatureLevel}, state.ImportVolume{Volume: "data", Node: "ams", Copy: "import-committed"},
	} {
		require.Empty(t, m.Apply(c).Reason)
	}
	s := &Service{
		Node: &node.Node{Name: "ams", StateDir: t.TempDir()}, Proposer: &cluster.Proposer{State: &agenttest.Instant{Machine: m}}, Log: slog.New(slog.DiscardHandler),
	}
	dir := func(name string) string { return s.Node.StatePath(node.CopiesDir, name) }
	const last = "import-without-record" // in the order of names
	ages := map[string]time.Duration{"import-committed": time.Hour, "import-new": 0, "left-1-data": time.Hour, last: time.Hour}
	for name, age := range ages {
		require.NoError(t, os.MkdirAll(dir(name)+"/data", 0o700))
		require.NoError(t, os.Chtimes(dir(name), time.Time{}, time.Now().Add(-age)))
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { s.Run(ctx) })
	require.Eventually(t, func() bool { _, err := os.Stat(dir(last)); return err != nil }, time.Minute, time.Millisecond)
	delete(ages, last)
	for name := range ages {
		require.DirExists(t, dir(name)+"/data")
	}
}
