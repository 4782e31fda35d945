package enroll

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/state"
)

func TestRevocationsSurviveRestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "revoked.json")
	log := slog.New(slog.DiscardHandler)
	l := &agenttest.Instant{Machine: state.New()}
	for _, c := range []state.Command{
		state.RegisterNode{Node: state.Node{Name: "ams", Site: "ams"}},
		state.RegisterNode{Node: state.Node{Name: "sin", Site: "sin"}},
	} {
		_, err := l.Propose(t.Context(), c)
		require.NoError(t, err)
	}
	run := func(l cluster.State, view func() state.View, current chan struct{}) (r *Revocations, stop func()) {
		r = LoadRevocations(path, view, log)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { r.Persist(ctx, l, current) })
		return r, func() { cancel(); running.Wait() }
	}
	current := make(chan struct{})
	close(current)
	r, stop := run(l, agenttest.NoState, current) // so only the file can name a removed node
	require.Empty(t, r.Reason("sin", 0))
	_, err := l.Propose(t.Context(), state.ForgetNode{Name: "sin", At: time.Now()})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return r.Reason("sin", 0) != "" }, time.Minute, time.Millisecond)
	stop()

	// The restarted agent has no state yet, or only a log from before the removal.
	again, stop := run(&agenttest.Instant{Machine: state.New()}, state.New().View, make(chan struct{}))
	stop()
	require.Equal(t, "the node was removed from the mesh", again.Reason("sin", 0))
	require.Empty(t, again.Reason("sin", 1), "it has joined again")
	require.Empty(t, again.Reason("ams", 0))
	require.Equal(t, "the node was removed from the mesh", LoadRevocations(path, agenttest.NoState, log).Reason("sin", 0))
}

func TestUnreadableRevocationsAreIgnored(t *testing.T) {
	path := filepath.Join(t.TempDir(), "revoked.json")
	for _, text := range []string{"", "{", "[1]"} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		log := &logBuffer{}
		require.Empty(t, LoadRevocations(path, agenttest.NoState, slog.New(slog.NewTextHandler(log, nil))).Reason("sin", 0))
		require.Contains(t, log.String(), "ignoring the saved list of removed nodes")
	}
}
