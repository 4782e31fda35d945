package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/state/quorum"
	"github.com/drover-mesh/drover/test/fixture"
)

// eachRelease runs a check with the commit of each release. These are the commits that have a baseline.
func eachRelease(t *testing.T, check func(t *testing.T, release string)) {
	t.Helper()
	baselines, err := filepath.Glob("../compat/testdata/*/go.txtar")
	require.NoError(t, err)
	require.NotEmpty(t, baselines)
	for _, baseline := range baselines {
		release := filepath.Base(filepath.Dir(baseline))
		t.Run(release, func(t *testing.T) { check(t, release) })
	}
}

func read(t *testing.T, path ...string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(path...))
	require.NoError(t, err)
	return content
}

// The fixture has the same history twice: with names that begin with "snap" only in the snapshot, with "log" only in the log.
func TestRaftLogAndSnapshotOpen(t *testing.T) { eachRelease(t, checkRaftFiles) }

func checkRaftFiles(t *testing.T, release string) {
	found, err := quorum.Inspect(fixture.Unpack(t, release, "raft"), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	assert.Equal(t, []string{"ams"}, found.Servers)
	view := found.View
	assert.Equal(t, "fixture-1", view.MeshID())
	assert.Equal(t, "10.88.0.0/16", view.PodCIDR().String())
	assert.Equal(t, state.WireGuard, view.Backend())

	type placement struct {
		node  string
		epoch uint64
		move  state.MigrationPhase
	}
	for _, prefix := range []string{"snap-", "log-"} {
		for name, want := range map[string]placement{
			"stopped": {"ams", 1, ""}, "deleting": {"ams", 1, ""}, "standby": {"ams", 1, ""},
			"moving": {"ams", 1, state.Reserved}, "moved": {"fra", 2, state.Done}, "aborted": {"ams", 1, state.Aborted},
			"returned": {"ams", 3, state.Returned}, "lost-moving": {"ams", 3, state.FailedOver},
			"failed-over": {"nyc", 2, ""}, "restarted": {"ams", 2, ""}, "restored": {"fra", 2, ""},
		} {
			pod, _ := view.Pod(prefix + name)
			move, _ := view.Migration(prefix + name)
			assert.Equal(t, want, placement{pod.Node, pod.Epoch, move.Phase}, prefix+name)
		}
		_, exists := view.Pod(prefix + "deleted")
		assert.False(t, exists)
	}

	// state.json is the release's own view of the same log, so this compares every field of every record.
	var snapshot bytes.Buffer
	require.NoError(t, view.Snapshot(&snapshot))
	assert.JSONEq(t, string(read(t, "testdata", release, "state.json")), snapshot.String())
}

// noPeers is the network of a server that is alone: nobody connects until it is closed.
type noPeers struct {
	ctx    context.Context
	cancel context.CancelFunc
}

func (l noPeers) Accept() (net.Conn, error) { <-l.ctx.Done(); return nil, net.ErrClosed }
func (l noPeers) Close() error              { l.cancel(); return nil }
func (noPeers) Addr() net.Addr              { return &net.UnixAddr{Name: "ams"} }

func TestServerContinuesTheRaftLog(t *testing.T) { eachRelease(t, continueRaftLog) }

func continueRaftLog(t *testing.T, release string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dir, log, alone := fixture.Unpack(t, release, "raft"), slog.New(slog.DiscardHandler), errors.New("there is no other node")
	q, err := quorum.Open(ctx, quorum.Config{
		Node: "ams", Dir: dir, Server: true, Bootstrap: []quorum.Server{{Name: "ams"}}, Log: log,
		Dial: func(context.Context, string, quorum.Kind) (net.Conn, error) { return nil, alone },
		Listen: func(quorum.Kind) net.Listener {
			ctx, cancel := context.WithCancel(t.Context())
			return noPeers{ctx, cancel}
		},
		Forward: func(context.Context, string, []byte) ([]byte, error) {
			return nil, errors.Join(alone, quorum.ErrNotProposed)
		},
	})
	require.NoError(t, err)
	defer q.Close()
	// The release reserved this move, and today's code finishes it.
	result, err := q.Propose(ctx, state.Activate{Migration: "log-moving", Node: "fra", Epoch: 2})
	require.NoError(t, err)
	require.True(t, result.OK, result.Reason)
	require.NoError(t, q.Close())

	found, err := quorum.Inspect(dir, log)
	require.NoError(t, err)
	assert.True(t, found.View.Owns("fra", "log-moving", 2))
}

// Agents of the release refuse a field that they don't know, so a command must also encode to what it was.
func TestEveryRaftCommandDecodes(t *testing.T) {
	eachRelease(t, func(t *testing.T, release string) {
		assert.Len(t, roundTripCommands(t, "testdata/"+release), 26)
	})
}

// roundTripCommands checks that each command of a fixture encodes to what it was, and returns their kinds.
func roundTripCommands(t *testing.T, from string) map[state.Kind]bool {
	t.Helper()
	kinds := map[state.Kind]bool{}
	for line := range bytes.Lines(read(t, from, "commands.jsonl")) {
		id, command, err := state.Decode(line)
		require.NoError(t, err)
		again, err := state.Encode(id, command)
		require.NoError(t, err)
		assert.JSONEq(t, string(line), string(again))
		kinds[command.Kind()] = true
	}
	return kinds
}

func TestCheckpointOpens(t *testing.T) {
	eachRelease(t, func(t *testing.T, release string) {
		store, err := checkpoint.Open(fixture.Unpack(t, release, "checkpoints"))
		require.NoError(t, err)
		requireSleeper(t, release, store)
	})
}

func TestCheckpointArchiveImports(t *testing.T) {
	eachRelease(t, func(t *testing.T, release string) {
		store, err := checkpoint.Open(t.TempDir())
		require.NoError(t, err)
		archive := bytes.NewReader(read(t, "testdata", release, "checkpoint-archive.tar.zst"))
		_, err = store.Import(t.Context(), "", archive, func(checkpoint.Checkpoint) error { return nil })
		require.NoError(t, err)
		requireSleeper(t, release, store)
	})
}

// requireSleeper requires that the store holds exactly the checkpoint of testdata/write/sleeper.c.
func requireSleeper(t *testing.T, release string, store *checkpoint.Store) {
	t.Helper()
	all, err := store.List()
	require.NoError(t, err)
	require.Len(t, all, 1)
	c := all[0]
	require.NoError(t, store.Verify(t.Context(), c.Name))
	assert.Equal(t, []string{"noon", "sleeper", "ams", "10.88.0.2"}, []string{c.Name, c.Pod.Name, c.Node, c.Pod.Addr.String()})

	record, err := json.Marshal(c)
	require.NoError(t, err)
	assert.JSONEq(t, string(read(t, fixture.Unpack(t, release, "checkpoints"), "noon/checkpoint.json")), string(record), "a field of the record is lost")

	var memory []byte
	for _, f := range c.Files {
		if strings.HasPrefix(f.Path, "images/main/pages-") {
			memory = append(memory, read(t, store.Dir(c.Name), f.Path)...)
		}
	}
	assert.True(t, bytes.Contains(memory, []byte("the answer is 42")), "the pod's memory is missing")
}
