package main

import (
	"context"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

func TestMigrateOnATerminal(t *testing.T) {
	socket := apitest.Serve(t, fake(), nil)
	c, code := drover(t, socket, []string{"migrate", "redis", "--to", "fra"}, func(c *cli) { c.width = columns(80) })
	require.Equal(t, exitOK, code, &c.stderr)
	// Status lines may be skipped, but the permanent lines are the same.
	plain, code := drover(t, socket, []string{"migrate", "redis", "--to", "fra"})
	require.Equal(t, exitOK, code)
	var left []string
	for line := range strings.Lines(c.stdout.String()) {
		parts := strings.Split(line, "\r\x1b[K")
		left = append(left, parts[len(parts)-1])
	}
	assert.Equal(t, plain.stdout.String(), strings.Join(left, ""))
}

func TestProgressInPlace(t *testing.T) {
	var b strings.Builder
	p := &ui.Progress{Screen: ui.Screen{Out: &b, Width: columns(80)}}
	_, err := aMove(t.Context(), "redis", "fra", api.MoveOptions{}, p)
	require.NoError(t, err)
	p.Event(api.Event{Step: "restore", Node: "fra", State: api.StepStarted})
	p.Event(api.Event{Step: "restore", Node: "fra", State: api.StepFailed, MS: 12_345, Note: "no memory"})
	p.Event(api.Event{Step: "final", Node: "fra", State: api.StepUndone})
	golden(t, "migrate.terminal", strings.NewReplacer("\r", "<CR>", "\x1b", "<ESC>").Replace(b.String()))
}

// interruptible is a move that runs until it is cancelled or finished.
type interruptible struct {
	onCancel            func(*interruptible) (api.Migration, error)
	begun, undo, finish chan struct{}
}

// run runs drover migrate and sends it signals once the move has begun.
func (m *interruptible) run(t *testing.T, signals int) (*call, int) {
	t.Helper()
	m.begun, m.undo, m.finish = make(chan struct{}), make(chan struct{}), make(chan struct{})
	b := fake()
	b.Migrations = nil
	b.OnMigrate = func(ctx context.Context, _, _ string, _ api.MoveOptions, p api.Progress) (api.Report, error) {
		p.Started(api.Move{ID: "m4", Pod: "redis", From: "ams", To: "fra", Mode: "stop-copy"})
		close(m.begun)
		select {
		case <-m.undo:
			p.Event(api.Event{Step: "reserve", State: api.StepUndone})
			return api.Report{}, api.Errorf(api.Aborted, "moving redis to fra", "it was cancelled").WithCure("redis runs on ams as before")
		case <-m.finish:
			return aReport(), nil
		case <-ctx.Done():
			return api.Report{}, ctx.Err()
		}
	}
	b.OnCancel = func(string) (api.Migration, error) { return m.onCancel(m) }
	socket := apitest.Serve(t, b, nil)
	return drover(t, socket, []string{"migrate", "redis", "--to", "fra"}, func(c *cli) {
		stderr := c.err
		c.err = writeFunc(func(p []byte) (int, error) {
			if strings.Contains(string(p), "too late") {
				close(m.finish)
			}
			return stderr.Write(p)
		})
		c.notify = func(to chan<- os.Signal) func() {
			go func() {
				<-m.begun
				for range signals {
					to <- os.Interrupt
				}
			}()
			return func() {}
		}
	})
}

type writeFunc func([]byte) (int, error)

func (f writeFunc) Write(p []byte) (int, error) { return f(p) }

func TestInterruptRollsBackTheMove(t *testing.T) {
	m := interruptible{onCancel: func(m *interruptible) (api.Migration, error) {
		close(m.undo)
		return api.Migration{Phase: api.MigrationAborted}, nil
	}}
	c, code := m.run(t, 1)
	assert.Equal(t, exitAborted, code)
	assert.Equal(t, "redis: ams -> fra (stop-copy)\n  reserve      undone\n", c.stdout.String())
	assert.Equal(t, "drover: cancelling; press Ctrl-C again to exit without waiting\n"+
		"drover: moving redis to fra: it was cancelled\n  redis runs on ams as before\n", c.stderr.String())
}

func TestSecondInterruptExits(t *testing.T) {
	m := interruptible{onCancel: func(*interruptible) (api.Migration, error) { return api.Migration{}, nil }}
	c, code := m.run(t, 2)
	assert.Equal(t, exitInterrupted, code)
	assert.Contains(t, c.stderr.String(), "drover pod get redis shows where it runs")
}

func TestTooLateToCancel(t *testing.T) {
	m := interruptible{onCancel: func(*interruptible) (api.Migration, error) {
		return api.Migration{}, api.Errorf(api.FailedPrecondition, "", "it is past its point of no return")
	}}
	c, code := m.run(t, 1)
	assert.Equal(t, exitOK, code)
	assert.Contains(t, c.stderr.String(), "drover: too late to cancel: it is past its point of no return\n")
	assert.Contains(t, c.stdout.String(), "redis runs on fra.")
}

func TestInterruptBeforeTheSourceKnowsTheMove(t *testing.T) {
	asked := 0
	m := interruptible{onCancel: func(m *interruptible) (api.Migration, error) {
		if asked++; asked < 3 {
			return api.Migration{}, api.Errorf(api.NotFound, "", "no move of redis goes on")
		}
		close(m.undo)
		return api.Migration{Phase: api.MigrationAborted}, nil
	}}
	_, code := m.run(t, 1)
	assert.Equal(t, exitAborted, code)
}

func TestFailedCancelDecidesNothing(t *testing.T) {
	var once sync.Once
	m := interruptible{onCancel: func(m *interruptible) (api.Migration, error) {
		once.Do(func() { close(m.undo) })
		return api.Migration{}, api.Errorf(api.Unavailable, "", "the quorum is lost")
	}}
	_, code := m.run(t, 1)
	assert.Equal(t, exitAborted, code, "how the move ends decides")
}

// Keep-alive traffic is not shown as a step's transfer.
func TestTinyTransfersAreNotShown(t *testing.T) {
	var b strings.Builder
	p := &ui.Progress{Screen: ui.Screen{Out: &b}}
	p.Event(api.Event{Step: "activate", State: api.StepDone, MS: 14, BytesDone: 132})
	p.Event(api.Event{Step: "final", State: api.StepDone, MS: 500, BytesDone: 12 << 20})
	assert.Equal(t, "  activate      14 ms\n  final        500 ms  12.0 MiB\n", b.String())
}

// TestMoveIsFollowedWhenItsAgentIsBack loses the agent twice in the middle of a move.
func TestMoveIsFollowedWhenItsAgentIsBack(t *testing.T) {
	b := fake()
	b.Migrations = nil
	away := func(p api.Progress, id string) (api.Report, error) {
		p.Started(api.Move{ID: id, Pod: "redis", From: "ams", To: "fra", Mode: "pre-copy"})
		return api.Report{}, api.Errorf(api.Unavailable, "moving redis to fra", "the agent of ams stops")
	}
	b.OnMigrate = func(_ context.Context, _, _ string, o api.MoveOptions, p api.Progress) (api.Report, error) {
		assert.True(t, o.Outlast)
		return away(p, "m4")
	}
	asked := 0
	b.OnFollow = func(_ context.Context, name string, p api.Progress) (api.Report, error) {
		assert.Equal(t, "redis", name)
		switch asked++; asked {
		case 1:
			return api.Report{}, api.Errorf(api.Unavailable, "", "it has not heard of the mesh yet")
		case 2:
			return away(p, "m4.2")
		}
		return aMove(t.Context(), "redis", "fra", api.MoveOptions{}, p)
	}
	c, code := drover(t, apitest.Serve(t, b, nil), []string{"migrate", "redis", "--to", "fra"})
	assert.Equal(t, exitOK, code, &c.stderr)
	waits := "drover: moving redis to fra: the agent of ams stops; waiting for it\n"
	assert.Equal(t, waits+waits, c.stderr.String())
	assert.Contains(t, c.stdout.String(), "redis runs on fra.")
}

// TestMoveEndedWhileItsAgentWasAway gets the outcome from the mesh's records only.
func TestMoveEndedWhileItsAgentWasAway(t *testing.T) {
	for phase, exit := range map[api.MigrationPhase]int{api.MigrationAborted: exitAborted, api.MigrationDone: exitUnavailable} {
		b := fake()
		b.OnMigrate = func(_ context.Context, _, _ string, _ api.MoveOptions, p api.Progress) (api.Report, error) {
			p.Started(api.Move{ID: "m4", Pod: "redis", From: "ams", To: "fra", Mode: "pre-copy"})
			return api.Report{}, api.Errorf(api.Unavailable, "moving redis to fra", "the agent of ams stops")
		}
		b.OnFollow = func(context.Context, string, api.Progress) (api.Report, error) {
			return api.Report{}, api.Errorf(api.NotFound, "", "no move of redis is under way")
		}
		b.Migrations = []api.Migration{{ID: "m4.2", Pod: "redis", From: "ams", To: "fra", Phase: phase, Reason: "the agent of ams stopped"}, {ID: "m5", Pod: "nginx", From: "ams", To: "fra"}}
		c, code := drover(t, apitest.Serve(t, b, nil), []string{"migrate", "redis", "--to", "fra"})
		assert.Equal(t, exit, code, &c.stderr)
		assert.Contains(t, c.stderr.String(), "drover pod get redis shows where it runs")
	}
}
