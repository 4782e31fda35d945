package standby

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/custody/replica"
	"github.com/drover-mesh/drover/agent/internal/driver/fileid"
	"github.com/drover-mesh/drover/agent/internal/failover/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/agent/internal/mesh/frame"
	"github.com/drover-mesh/drover/agent/internal/mesh/peer"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/transfer/filesync"
	"github.com/drover-mesh/drover/agent/internal/transfer/images"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// idleStandbys returns the manager of a node that has no pods of its own.
func idleStandbys(t *testing.T, name string, mesh cluster.State) *Manager {
	n := nodetest.New(t, name)
	return &Manager{
		Node: n.Node, State: mesh, Checkpoints: n.Checkpoints, Images: &images.Fetcher{Store: n.Layers}, Log: n.Log,
		Checkpointer: &checkpointer.Checkpointer{Node: n.Node, Driver: n.Driver, Checkpoints: n.Checkpoints, FileSync: &filesync.Syncer{Finder: new(fileid.Finder), Driver: n.Driver}},
		Replicas:     &replica.Store{Node: n.Node, Driver: n.Driver, Cache: n.Cache, Checkpoints: n.Checkpoints, Quota: n.Quota},
		renewals:     map[string]*renewal{},
	}
}

// pendingRenewal returns a renewal with a standby of size bytes that has not been delivered to fra.
func pendingRenewal(t *testing.T, m *Manager, pod state.Pod, name string, size int64, taken time.Time) *renewal {
	d, err := m.Checkpoints.Draft(name, 0)
	require.NoError(t, err)
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	require.NoError(t, os.WriteFile(filepath.Join(d.Dir, "all"), content, 0o600))
	pod.Containers = nil // so that no layers are fetched
	c, err := d.Commit(t.Context(), checkpoint.Checkpoint{Pod: pod, Node: pod.Node, Standby: true, Needs: []byte("{}"), Taken: taken})
	require.NoError(t, err)
	return &renewal{node: "fra", chain: &checkpointer.Chain{Files: m.Checkpointer.FileSync.NewPacker(pod), Last: c, Pending: true}}
}

// replicated turns on standbys for a pod.
func replicated(t *testing.T, machine *state.Machine, name string) state.Pod {
	pod, _ := machine.View().Pod(name)
	r := machine.Apply(state.Replicate{UID: pod.UID, Standby: &state.Standby{Every: time.Minute}})
	require.True(t, r.OK, r.Reason)
	pod, _ = machine.View().Pod(name)
	return pod
}

// The link is cut for longer than the sender's timeout, after most of a standby has arrived. The receiver is still waiting on
// the old stream when the sender resumes.
func TestStandbyResumesAfterLinkCut(t *testing.T) {
	const size = 48 << 20
	link, mesh := agenttest.NewLink(t), &agenttest.Instant{Machine: agenttest.ThreeNodes(t).Machine}
	require.True(t, mesh.Machine.Apply(state.CreatePod{
		Name: "redis", UID: "u1", Manifest: []byte(`{}`), Node: "ams",
		Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	}).OK)
	pod := replicated(t, mesh.Machine, "redis")
	ams, fra := idleStandbys(t, "ams", mesh), idleStandbys(t, "fra", mesh)
	ams.Transport = link.From["ams"]
	r := pendingRenewal(t, ams, pod, "one", size, time.Now().Add(-time.Hour))
	ams.renewals[pod.UID] = r
	c := r.chain.Last
	link.Serve(t, peer.Server{Standbys: fra, Uploads: peer.NewUploads(), Log: fra.Log}.Serve)
	p := peer.Client{Node: "fra", Transport: ams.Transport}
	p.Link = peer.NewLink("fra", time.Millisecond, ams.Log)
	err := p.Upload(t.Context(), frame.Standby, peer.Request{}, func(w io.Writer) error {
		var all bytes.Buffer
		require.NoError(t, ams.Checkpoints.Send(t.Context(), c.Name, &all))
		_, err := io.CopyN(w, &all, size/4*3)
		require.NoError(t, err)
		require.Eventually(t, func() bool { return fra.partSize(c.Name) > size/3*2 }, time.Minute, time.Millisecond)
		link.Break()
		_, err = io.Copy(w, &all)
		return err
	})
	require.True(t, retryable(err), "%v", err)
	link.Cut.Store(false)

	before := p.Sent()
	arrived, err := ams.resume(t.Context(), pod, r)
	require.NoError(t, err)
	require.Regexp(t, `^the transfer was interrupted when fra had 3\d of 48 MiB; sending the rest$`, ams.Problem(pod.UID))
	require.NoError(t, ams.deliver(t.Context(), pod.UID, "fra", r.chain, arrived))
	require.Less(t, p.Sent()-before, int64(size/3*2))
	require.NoError(t, fra.Checkpoints.Verify(t.Context(), c.Name))

	for age, stays := range map[time.Duration]bool{time.Second: true, time.Hour: false} { // nothing of these has arrived
		r := pendingRenewal(t, ams, pod, "of-"+age.String(), 1, time.Now().Add(-age))
		_, err := ams.resume(t.Context(), pod, r)
		require.NoError(t, err)
		require.Equal(t, stays, r.chain.Undelivered())
	}
}

// partSize returns how many bytes have arrived of an incomplete standby made by pendingRenewal.
func (m *Manager) partSize(name string) (n int64) {
	files, _ := filepath.Glob(m.Checkpoints.Dir(name) + "?*/all")
	for _, f := range files {
		if info, err := os.Stat(f); err == nil {
			n += info.Size()
		}
	}
	return n
}

func TestAbandonedPartialStandbyIsRemoved(t *testing.T) {
	agree := func(c state.Command) func(*testing.T, *state.Machine, func(string)) {
		return func(t *testing.T, machine *state.Machine, _ func(string)) { require.True(t, machine.Apply(c).OK) }
	}
	for name, happen := range map[string]func(t *testing.T, machine *state.Machine, half func(name string)){
		"none is wanted": agree(state.Replicate{UID: "u-plain"}),
		"another node has one": agree(state.KeepStandby{
			UID: "u-plain", Epoch: 1, Owner: "fra", Node: "ams", Checkpoint: "two", Taken: time.Unix(2, 0),
		}),
		"a newer one arrives": func(_ *testing.T, _ *state.Machine, half func(string)) { half("two") },
		"its sender is gone":  func(t *testing.T, _ *state.Machine, _ func(string)) { task.Sleep(t.Context(), 2*time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				machine := agenttest.ThreeNodes(t).Machine
				pod := replicated(t, machine, "plain")
				fra, nyc := idleStandbys(t, "fra", nil), idleStandbys(t, "nyc", &agenttest.Views{Next: []state.View{machine.View()}})
				half := func(name string) {
					pendingRenewal(t, fra, pod, name, 1<<20, time.Unix(1, 0))
					var all bytes.Buffer
					require.NoError(t, fra.Checkpoints.Send(t.Context(), name, &all))
					cut := io.MultiReader(io.LimitReader(&all, 1<<19), iotest.ErrReader(transport.ErrLost))
					require.ErrorIs(t, nyc.Receive(t.Context(), "fra", io.NopCloser(cut)), peer.ErrRetry)
				}
				half("one")
				require.True(t, task.Sleep(t.Context(), partialTimeout-time.Second))
				require.NoError(t, nyc.sweep(machine.View()))
				require.Positive(t, nyc.partSize("one"))
				happen(t, machine, half)
				require.NoError(t, nyc.sweep(machine.View()))
				require.Zero(t, nyc.partSize("one"))
			})
		})
	}
}

// The sender waits for a missing node for as long as the first transfer had taken. It retries soon, however long the last
// attempt took.
func TestPendingStandbyStaysWithItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machine := agenttest.ThreeNodes(t).Machine
		pod := replicated(t, machine, "plain")
		var gone []string
		m := &Manager{
			Node: &node.Node{Name: "fra"}, State: &agenttest.Views{Next: []state.View{machine.View()}},
			Readiness: func() cluster.Readiness { return agenttest.Away(gone...) }, Log: slog.New(slog.DiscardHandler),
		}
		require.Equal(t, "ams", nodeOrError(m.chooseNode(pod, &renewal{})))
		r := &renewal{node: "nyc", begun: time.Now(), chain: &checkpointer.Chain{Pending: true, Last: checkpoint.Checkpoint{Taken: time.Now()}}}
		require.Equal(t, "nyc", nodeOrError(m.chooseNode(pod, r)))

		require.True(t, task.Sleep(t.Context(), 10*time.Minute))
		m.done(t.Context(), pod, r, errors.New("the link is cut"))
		require.Equal(t, retryDelay, time.Until(r.next))
		gone = []string{"nyc"}
		for range 10 {
			require.Contains(t, nodeOrError(m.chooseNode(pod, r)), "waiting for nyc")
			require.True(t, task.Sleep(t.Context(), time.Minute))
		}
		require.Equal(t, "ams", nodeOrError(m.chooseNode(pod, r)))
	})
}

// A pending first standby survives a killed agent, whatever the committed standby is, unless its chain was ended.
func TestFirstStandbySurvivesAgentKill(t *testing.T) {
	m := idleStandbys(t, "ams", nil)
	pod := state.Pod{Name: "db", UID: "u-db", Standby: &state.Standby{Checkpoint: "of-another-chain"}}
	r := pendingRenewal(t, m, pod, "one", 1, time.Now())
	m.saveFirst(pod, r)
	chain, holder, err := m.Checkpointer.LoadChain(pod)
	require.NoError(t, err)
	require.True(t, chain.FirstUndelivered())
	require.Equal(t, "fra", holder)

	m.saveFirst(pod, r)
	m.endChain(r)
	require.NoFileExists(t, m.Node.RunPath(node.ChainsDir, pod.UID))
}
