package coldmove

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/custody/teardown"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/driver/host"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport/wire"
)

// pair is two nodes with real disks. ams has the unused volume data.
type pair struct {
	*agenttest.Instant
	ams, fra *Mover
	// atCommit, if set, runs just before a move is committed. Its error replaces the response.
	atCommit func() error
}

func (p *pair) Propose(ctx context.Context, c state.Command) (state.Result, error) {
	var lost error
	if end, _ := c.(state.EndColdMove); end.Commit && p.atCommit != nil {
		lost = p.atCommit()
	}
	r, err := p.Instant.Propose(ctx, c)
	return r, errors.Join(err, lost)
}

func newPair(t *testing.T) *pair {
	p := &pair{Instant: &agenttest.Instant{Machine: state.New()}}
	p.Commit(t, state.SetMesh{PodCIDR: netip.MustParsePrefix("10.88.0.0/16")})
	mover := func(name string) *Mover {
		p.Commit(t, state.RegisterNode{Node: state.Node{Name: name, Site: name, Version: state.VersionWithLevel("v1", state.LevelPlacement)}})
		n := nodetest.New(t, name)
		return &Mover{
			Node: n.Node, Driver: n.Driver, Files: &filesync.Syncer{Finder: new(fileid.Finder), Driver: n.Driver, Quota: n.Quota},
			Teardown: &teardown.Teardown{Node: n.Node}, Quota: n.Quota, Proposer: &cluster.Proposer{State: p, Log: n.Log}, Log: n.Log,
		}
	}
	p.ams, p.fra = mover("ams"), mover("fra")
	p.Commit(t, state.RaiseFeatureLevel{Level: state.LevelPlacement})
	p.use(t, "first")
	return p
}

// use has a short-lived pod on ams write to the volume.
func (p *pair) use(t *testing.T, text string) {
	p.Commit(t, state.CreatePod{
		Name: "db", UID: text, Node: "ams", Manifest: []byte(`{}`), Needs: state.Needs{Volumes: []string{"data"}},
		Containers: []state.Container{{Name: "db", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	}, state.DeletePod{Name: "db", UID: text})
	write(t, p.ams, "table", text)
}

// start connects the nodes with QUIC, and runs their loops.
func (p *pair) start(t *testing.T) *pair {
	link := agenttest.NewLink(t)
	p.ams.Transport = link.From["ams"]
	link.Serve(t, peer.Server{Cold: p.fra, Uploads: peer.NewUploads(), Log: p.fra.Log}.Serve)
	var loops sync.WaitGroup
	t.Cleanup(loops.Wait)
	loops.Go(func() { p.ams.Run(t.Context()) })
	loops.Go(func() { p.fra.Run(t.Context()) })
	return p
}

func (p *pair) begin(t *testing.T) *pair {
	p.Commit(t, state.BeginColdMove{ID: "m", Source: "ams", Target: "fra", Volume: "data"})
	return p
}

// requireOnlyAt checks that one node owns the volume and has its contents, and that nothing else is left.
func (p *pair) requireOnlyAt(t *testing.T, owner *Mover, text string) {
	t.Helper()
	require.Eventually(t, func() bool { return len(p.View().ColdMoves()) == 0 }, time.Minute, time.Millisecond)
	require.Len(t, p.View().VolumesAt(owner.Node.Name), 1)
	got, err := os.ReadFile(filepath.Join(owner.Node.VolumeDir("data"), "table"))
	require.NoError(t, err)
	require.Equal(t, text, string(got))
	other := map[*Mover]*Mover{p.ams: p.fra, p.fra: p.ams}[owner]
	require.NoDirExists(t, filepath.Dir(other.Node.VolumeDir("data")))
}

func write(t *testing.T, m *Mover, name, text string) {
	require.NoError(t, os.MkdirAll(m.Node.VolumeDir("data"), 0o750))
	require.NoError(t, os.WriteFile(filepath.Join(m.Node.VolumeDir("data"), name), []byte(text), 0o600))
}

func TestVolumeMoves(t *testing.T) {
	p := newPair(t).start(t)
	write(t, p.fra, "stale", "left by a crash")
	size, err := p.ams.VolumeSize(t.Context(), "data")
	require.NoError(t, err)
	require.Positive(t, size)
	moved, err := p.ams.MoveVolume(t.Context(), "data", "fra")
	require.NoError(t, err)
	require.Equal(t, size, moved)
	p.requireOnlyAt(t, p.fra, "first")
	require.NoFileExists(t, filepath.Join(p.fra.Node.VolumeDir("data"), "stale"))
	info, err := os.Stat(p.fra.Node.VolumeDir("data"))
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o750), info.Mode().Perm())
}

func TestWriteAfterTheCopyIsKept(t *testing.T) {
	p := newPair(t)
	p.atCommit = func() error { p.use(t, "second"); return nil }
	_, err := p.start(t).ams.MoveVolume(t.Context(), "data", "fra")
	require.Error(t, err)
	require.False(t, RefusedByTarget(err))
	p.requireOnlyAt(t, p.ams, "second")
}

func TestCommitWithoutAResponseIsASuccess(t *testing.T) {
	p := newPair(t)
	p.atCommit = func() error { return context.DeadlineExceeded }
	_, err := p.start(t).ams.MoveVolume(t.Context(), "data", "fra")
	require.NoError(t, err)
	p.requireOnlyAt(t, p.fra, "first")
}

func TestTargetRefuses(t *testing.T) {
	p := newPair(t)
	p.fra.Quota.Limit = 1
	p.start(t)
	for _, why := range []string{"diskLimit", "cordoned"} {
		_, err := p.ams.MoveVolume(t.Context(), "data", "fra")
		require.ErrorContains(t, err, why)
		require.True(t, RefusedByTarget(err))
		p.requireOnlyAt(t, p.ams, "first")
		p.Commit(t, state.CordonNode{Name: "fra", Cordoned: true})
	}
}

func TestMissingFilesDoNotBecomeAnEmptyVolume(t *testing.T) {
	p := newPair(t)
	require.NoError(t, os.RemoveAll(p.ams.Node.VolumeDir("data")))
	_, err := p.ams.MoveVolume(t.Context(), "data", "fra")
	require.ErrorContains(t, err, "its files are missing on ams")
	_, err = p.ams.MoveVolume(t.Context(), "other", "fra")
	require.ErrorContains(t, err, "does not exist")
}

func TestReceiveChecksTheSenderAndTheStream(t *testing.T) {
	p := newPair(t).begin(t)
	g, _ := p.View().ColdMove("m")
	c, err := p.ams.measure(g)
	require.NoError(t, err)
	receive := func(from string, size int64, cut int) error {
		var b bytes.Buffer
		require.NoError(t, wire.WriteMessage(&b, frame.Cold, header{Sizes: map[string]int64{c.dirs[0].Name: size}}))
		require.NoError(t, p.ams.Files.PackIdle(t.Context(), &b, c.pod, c.dirs))
		b.Truncate(b.Len() - cut)
		return p.fra.Receive(t.Context(), from, "m", io.NopCloser(&b))
	}
	require.ErrorContains(t, receive("nyc", 0, 0), "not open")
	require.ErrorContains(t, receive("ams", 1<<63-1, 0), "must stay free")
	require.Error(t, receive("ams", 0, 20))
	require.NoError(t, receive("ams", 0, 0))
	p.Commit(t, state.EndColdMove{ID: "m", Commit: true})
	require.ErrorContains(t, receive("ams", 0, 20), "not open")

	p.ams.reconcile(t.Context(), nil, time.Now()) // as an agent does that was killed right after the commit
	p.requireOnlyAt(t, p.fra, "first")
}

func TestEitherEndAbortsAnAbandonedMove(t *testing.T) {
	for _, timeout := range []time.Duration{sourceTimeout, targetTimeout} {
		p, now := newPair(t).begin(t), time.Now()
		write(t, p.fra, "table", "fi")
		survivor := map[time.Duration]*Mover{sourceTimeout: p.ams, targetTimeout: p.fra}[timeout]
		var due map[step]time.Time
		phaseAfter := func(d time.Duration) state.MigrationPhase {
			now = now.Add(d)
			due = survivor.reconcile(t.Context(), due, now)
			return p.View().ColdMoves()[0].Phase
		}
		require.Equal(t, state.Reserved, phaseAfter(0))
		survivor.busy.Store("m", true)
		require.Equal(t, state.Reserved, phaseAfter(time.Hour), "a transfer may take any time")
		survivor.busy.Delete("m")
		require.Equal(t, state.Reserved, phaseAfter(timeout-1))
		require.Equal(t, state.Aborted, phaseAfter(1))
		p.fra.reconcile(t.Context(), nil, now)
		p.requireOnlyAt(t, p.ams, "first")
	}
}

func TestMemoryVolumesNeedAnUpgradedMesh(t *testing.T) {
	const manifest = `{apiVersion: v1, kind: Pod, metadata: {name: db}, spec: {containers: [{name: db, image: db}], volumes: [{name: v, emptyDir: {%s}}]}}`
	m := newPair(t).ams
	m.Driver = host.New(m.Node, new(pod.Runtime), nil, slog.New(slog.DiscardHandler))
	require.NoError(t, m.CheckMemoryVolumes(state.Pod{Manifest: fmt.Appendf(nil, manifest, "")}))
	require.ErrorContains(t, m.CheckMemoryVolumes(state.Pod{Manifest: fmt.Appendf(nil, manifest, "medium: Memory")}), "feature level 8")
}
