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
	"github.com/drover-mesh/drover/agent/internal/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/cluster"
	"github.com/drover-mesh/drover/agent/internal/filesync"
	"github.com/drover-mesh/drover/agent/internal/frame"
	"github.com/drover-mesh/drover/agent/internal/images"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/nodetest"
	"github.com/drover-mesh/drover/agent/internal/peer"
	"github.com/drover-mesh/drover/agent/internal/replica"
	"github.com/drover-mesh/drover/agent/internal/task"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/transport"
)

// idleStandbys returns the manager of a node that has no pods of its own.
func idleStandbys(t *testing.T, name string, mesh cluster.State) *Manager {
	n := nodetest.New(t, name)
	return &Manager{
		Node: n.Node, State: mesh, Checkpoints: n.Checkpoints, Images: &images.Fetcher{Store: n.Layers}, Log: n.Log,
		Checkpointer: &checkpointer.Checkpointer{Node: n.Node, Checkpoints: n.Checkpoints, FileSync: &filesync.Syncer{Driver: n.Driver}},
		Replicas:     &replica.Store{Node: n.Node, Driver: n.Driver, Cache: n.Cache, Checkpoints: n.Checkpoints, Quota: n.Quota},
		renewals:     map[string]*renewal{},
	}
}

// owing has a node owe fra a standby of a pod, with so many bytes.
func owing(t *testing.T, x *Manager, s state.Pod, name string, size int64, taken time.Time) *renewal {
	d, err := x.Checkpoints.Draft(name, 0)
	require.NoError(t, err)
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	require.NoError(t, os.WriteFile(filepath.Join(d.Dir, "all"), content, 0o600))
	s.Containers = nil // whose layers would be fetched
	c, err := d.Commit(t.Context(), checkpoint.Checkpoint{Pod: s, Node: s.Node, Standby: true, Needs: []byte("{}"), Taken: taken})
	require.NoError(t, err)
	return &renewal{node: "fra", chain: &checkpointer.Chain{Files: x.Checkpointer.FileSync.NewPacker(s), Last: c, Pending: true}}
}

// replicated asks for standbys of a pod.
func replicated(t *testing.T, m *state.Machine, name string) state.Pod {
	s, _ := m.View().Pod(name)
	r := m.Apply(state.Replicate{UID: s.UID, Standby: &state.Standby{Every: time.Minute}})
	require.True(t, r.OK, r.Reason)
	s, _ = m.View().Pod(name)
	return s
}

// The link is cut for longer than a sender waits, when the other node has most of a standby. That still waits for the rest when it is asked.
func TestAStandbyGoesOnAfterALongCut(t *testing.T) {
	const size = 48 << 20
	link, mesh := agenttest.NewLink(t), &agenttest.Instant{Machine: agenttest.ThreeNodes(t).Machine}
	require.True(t, mesh.Machine.Apply(state.CreatePod{
		Name: "redis", UID: "u1", Manifest: []byte(`{}`), Node: "ams",
		Containers: []state.Container{{Name: "main", Layers: []state.Digest{state.Digest("sha256:" + strings.Repeat("a", 64))}}},
	}).OK)
	s := replicated(t, mesh.Machine, "redis")
	ams, fra := idleStandbys(t, "ams", mesh), idleStandbys(t, "fra", mesh)
	ams.Transport = link.From["ams"]
	r := owing(t, ams, s, "one", size, time.Now().Add(-time.Hour))
	ams.renewals[s.UID] = r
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
	arrived, err := ams.resume(t.Context(), s, r)
	require.NoError(t, err)
	require.Regexp(t, `^it was interrupted when fra had 3\d of 48 MiB; the rest is on its way$`, ams.Problem(s.UID))
	require.NoError(t, ams.deliver(t.Context(), s.UID, "fra", r.chain, arrived))
	require.Less(t, p.Sent()-before, int64(size/3*2))
	require.NoError(t, fra.Checkpoints.Verify(t.Context(), c.Name))

	for age, stays := range map[time.Duration]bool{time.Second: true, time.Hour: false} { // of which nothing has arrived
		r := owing(t, ams, s, "of-"+age.String(), 1, time.Now().Add(-age))
		_, err := ams.resume(t.Context(), s, r)
		require.NoError(t, err)
		require.Equal(t, stays, r.chain.Undelivered())
	}
}

// partSize is how many bytes there are of a standby that owing has made, and that isn't whole.
func (m *Manager) partSize(name string) (n int64) {
	files, _ := filepath.Glob(m.Checkpoints.Dir(name) + "?*/all")
	for _, f := range files {
		if info, err := os.Stat(f); err == nil {
			n += info.Size()
		}
	}
	return n
}

func TestAPartThatNobodyContinuesIsRemoved(t *testing.T) {
	agree := func(c state.Command) func(*testing.T, *state.Machine, func(string)) {
		return func(t *testing.T, m *state.Machine, _ func(string)) { require.True(t, m.Apply(c).OK) }
	}
	for name, happen := range map[string]func(t *testing.T, m *state.Machine, half func(name string)){
		"none is wanted": agree(state.Replicate{UID: "u-plain"}),
		"another node has one": agree(state.KeepStandby{
			UID: "u-plain", Epoch: 1, Owner: "fra", Node: "ams", Checkpoint: "two", Taken: time.Unix(2, 0),
		}),
		"another comes":      func(_ *testing.T, _ *state.Machine, half func(string)) { half("two") },
		"its sender is gone": func(t *testing.T, _ *state.Machine, _ func(string)) { task.Sleep(t.Context(), 2*time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := agenttest.ThreeNodes(t).Machine
				s := replicated(t, m, "plain")
				fra, nyc := idleStandbys(t, "fra", nil), idleStandbys(t, "nyc", &agenttest.Views{Next: []state.View{m.View()}})
				half := func(name string) {
					owing(t, fra, s, name, 1<<20, time.Unix(1, 0))
					var all bytes.Buffer
					require.NoError(t, fra.Checkpoints.Send(t.Context(), name, &all))
					cut := io.MultiReader(io.LimitReader(&all, 1<<19), iotest.ErrReader(transport.ErrLost))
					require.ErrorIs(t, nyc.Receive(t.Context(), "fra", io.NopCloser(cut)), peer.ErrRetry)
				}
				half("one")
				require.True(t, task.Sleep(t.Context(), partialTimeout-time.Second))
				require.NoError(t, nyc.sweep(m.View()))
				require.Positive(t, nyc.partSize("one"))
				happen(t, m, half)
				require.NoError(t, nyc.sweep(m.View()))
				require.Zero(t, nyc.partSize("one"))
			})
		})
	}
}

// A node that has got much of a pod is waited for as long as that has taken, and the next try comes soon however long the last one was.
func TestAStandbyThatIsOwedStaysWithItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := agenttest.ThreeNodes(t).Machine
		s := replicated(t, m, "plain")
		var gone []string
		x := &Manager{Node: &node.Node{Name: "fra"}, State: &agenttest.Views{Next: []state.View{m.View()}}, Readiness: func() cluster.Readiness { return agenttest.Away(gone...) }, Log: slog.New(slog.DiscardHandler)}
		require.Equal(t, "ams", must(x.chooseNode(s, &renewal{})))
		r := &renewal{node: "nyc", begun: time.Now(), chain: &checkpointer.Chain{Pending: true, Last: checkpoint.Checkpoint{Taken: time.Now()}}}
		require.Equal(t, "nyc", must(x.chooseNode(s, r)))

		require.True(t, task.Sleep(t.Context(), 10*time.Minute))
		x.done(t.Context(), s, r, errors.New("the link is cut"))
		require.Equal(t, retryDelay, time.Until(r.next))
		gone = []string{"nyc"}
		for range 10 {
			require.Contains(t, must(x.chooseNode(s, r)), "waiting for nyc")
			require.True(t, task.Sleep(t.Context(), time.Minute))
		}
		require.Equal(t, "ams", must(x.chooseNode(s, r)))
	})
}

// An agent that is killed leaves a first standby to the next one, whichever the mesh knows of; unless it had given it up.
func TestAFirstStandbyOutlastsItsAgent(t *testing.T) {
	x := idleStandbys(t, "ams", nil)
	s := state.Pod{Name: "db", UID: "u-db", Standby: &state.Standby{Checkpoint: "of-another-lineage"}}
	r := owing(t, x, s, "one", 1, time.Now())
	x.saveFirst(s, r)
	l, holder, err := x.Checkpointer.LoadChain(s)
	require.NoError(t, err)
	require.True(t, l.FirstUndelivered())
	require.Equal(t, "fra", holder)

	x.saveFirst(s, r)
	x.endChain(r)
	require.NoFileExists(t, x.Node.RunPath(node.ChainsDir, s.UID))
}
