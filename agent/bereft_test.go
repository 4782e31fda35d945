package agent

import (
	"errors"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager/fill"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

// bereaved is a node whose pod redis, u1, has lost its pager. Nothing on it can be ended, so that a try is a crash.
func bereaved(t *testing.T) *pods {
	here, _ := placed(t)
	root, err := os.MkdirTemp("", "pagers") // short enough for a socket's path
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(root) })
	p := &pods{
		host: &host{
			node: "ams1", stateDir: t.TempDir(), runtime: &pod.Runtime{}, pagers: &pagers{root: root}, log: slog.New(slog.DiscardHandler),
		},
		ledger: &behind{views{next: []state.View{here, here}}},
	}
	deadPager(t, p.pagers, "u1")
	return p
}

// A move is undone because the pager was killed, and the next one brings the pod again. What was to end the first copy must not end
// the second.
func TestAPodIsNotEndedForWhatAnEarlierCopyLacked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := bereaved(t)
		arrives := true
		require.NoError(t, p.bereave(t.Context(), "u1", fill.ErrLost, func(uid string) bool {
			was := arrives
			arrives = false
			require.NoError(t, os.RemoveAll(p.pagers.dir(uid)))
			return was
		}))
		require.Empty(t, p.bereft("u1"))
		require.False(t, p.isBusy("u1"))
	})
}

// An agent may be killed while it ends such a pod: the next one goes on with that.
func TestTheEndOfAPodThatLacksMemoryIsGoneOnWith(t *testing.T) {
	p := bereaved(t)
	for range 2 {
		require.Panics(t, func() { _ = p.bereave(t.Context(), "u1", errors.New("killed"), func(string) bool { return false }) })
		require.Contains(t, p.bereft("u1"), "killed")
	}
}
