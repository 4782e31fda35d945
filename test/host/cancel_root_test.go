//go:build root

package host

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/api"
)

// A move that is cancelled before its point of no return never was: the pod goes on, and its client noticed a pause at most.
func TestCancelledMoveIsUndone(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "ams", struckFill)
	for _, step := range []string{"presync", "final"} {
		met := m.meet(t, "ams", "source."+step, func() {
			migration, err := m.clients["nyc"].CancelMigration(t.Context(), "redis")
			assert.NoError(t, err, step)
			assert.Equal(t, api.MigrationAborted, migration.Phase)
		})
		_, err := m.migrate(t.Context(), t, "ams", "redis", "fra")
		require.True(t, met(), step)
		require.Equal(t, api.Aborted, api.AsError(err).Code, "%s: %v", step, err)
		require.Equal(t, "ams", m.awaitSettled(t, "redis").Node)
		m.requireCounting(t, counter)

		// The caller goes away: its request ends, and with it the move.
		ctx, leave := context.WithCancel(t.Context())
		met = m.meet(t, "ams", "source."+step, func() { leave(); m.awaitNoMove(t) })
		_, err = m.migrate(ctx, t, "ams", "redis", "fra")
		require.True(t, met(), step)
		require.Equal(t, api.Canceled, api.AsError(err).Code, "%s: %v", step, err)
		require.Equal(t, "ams", m.awaitSettled(t, "redis").Node)
		m.requireCounting(t, counter)
	}
	_, err := m.clients["ams"].CancelMigration(t.Context(), "redis")
	require.Equal(t, api.NotFound, api.AsError(err).Code, "nothing is left to cancel: %v", err)
	m.requireMovesOn(t, counter, "fra")
}

// awaitNoMove waits until none is open.
func (m *mesh) awaitNoMove(t *testing.T) {
	t.Helper()
	eventually(t, "no move is open", func() error {
		all, err := m.clients["nyc"].ListMigrations(t.Context())
		if err == nil && slices.ContainsFunc(all, func(g api.Migration) bool { return g.Phase.Open() }) {
			err = errors.New("one goes on")
		}
		return err
	})
}

// Ctrl-C at a terminal, while the final transfer goes on.
func TestInterruptedMigrateCommand(t *testing.T) {
	m := begin(t)
	_, counter := m.redis(t, "ams", struckFill)
	cmd := m.Exec(t.Context(), "ams", "drover", "migrate", "redis", "--to", "fra")
	var out, errs strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errs
	met := m.meet(t, "ams", "source.final", func() {
		assert.NoError(t, cmd.Process.Signal(unix.SIGINT))
		m.awaitNoMove(t)
	})
	var exit *exec.ExitError
	require.ErrorAs(t, cmd.Run(), &exit)
	require.True(t, met())
	require.Equal(t, 5, exit.ExitCode())
	require.Contains(t, out.String(), "undone")
	require.Contains(t, errs.String(), "cancelling")
	require.Contains(t, errs.String(), "the pod continues at ams, unchanged")
	require.Equal(t, "ams", m.awaitSettled(t, "redis").Node)
	m.requireMovesOn(t, counter, "nyc")
}

func TestASlowSourceGetsItsPacketsBack(t *testing.T) {
	m := begin(t)
	status, err := m.clients["nyc"].GetStatus(t.Context())
	require.NoError(t, err)
	source := "ams"
	if status.Leader == source { // its absence would add an election
		source = "fra"
	}
	_, counter := m.redis(t, source, 0)
	var move string
	await := m.expect(t, "nyc", "target.restore", func() { move = m.breakRestore(t, "nyc", "redis"); m.signal(t, unix.SIGSTOP, source) })
	cmd := m.Exec(t.Context(), m.adminSite("nyc"), "drover", "migrate", "redis", "--to", "nyc")
	require.NoError(t, cmd.Start())
	await()
	m.awaitNoMove(t)
	const stall = time.Second // what a busy host can take to thaw a pod
	defer time.AfterFunc(stall, func() { assert.NoError(t, m.SignalAgent(t.Context(), source, unix.SIGCONT)) }).Stop()

	require.Error(t, cmd.Wait())
	log, err := os.ReadFile(m.AgentLog(source))
	require.NoError(t, err)
	require.True(t, regexp.MustCompile("recalled a pod's buffered packets.*"+move+".* packets=[1-9]").Match(log))
	m.requireUnharmed(t, counter)
}
