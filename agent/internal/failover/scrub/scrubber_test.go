package scrub

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/custody/replica"
	"github.com/drover-mesh/drover/agent/internal/driver"
	"github.com/drover-mesh/drover/agent/internal/failover/checkpointer"
	"github.com/drover-mesh/drover/agent/internal/node"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// newScrubber returns the scrubber of a node with two cached pods, a checkpoint, a standby, and one layer that fra has too.
func newScrubber(t *testing.T) (sc *Scrubber, dir string, layer state.Digest) {
	t.Helper()
	registry, fra, dir := agenttest.NewRegistry(t), agenttest.NewLayerStore(t), t.TempDir()
	registry.Push(t, "tool:1", runtime.GOARCH, 1)
	image := registry.Pull(t, fra, "tool:1")
	layer = image.Layers[0]
	n := nodetest.NewIn(t, "ams", dir)
	store, checkpoints, log := n.Layers, n.Checkpoints, n.Log
	peers := &agenttest.Peers{Names: []string{"nyc", "fra"}, Stores: map[string]*volumes.Store{"fra": fra}}
	_, err := store.Copy(t.Context(), image, []volumes.Exporter{peers.Exporter("fra")}, nil)
	require.NoError(t, err)
	for _, name := range []string{"noon", "standby"} {
		d, err := checkpoints.Draft(name, 0)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(d.Dir, "pages"), []byte("memory"), 0o600))
		_, err = d.Commit(t.Context(), checkpoint.Checkpoint{Node: "ams", Standby: name == "standby"})
		require.NoError(t, err)
	}
	for _, name := range []string{"web", "shop"} {
		data := filepath.Join(dir, "data")
		require.NoError(t, os.MkdirAll(data, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(data, "file"), []byte(name), 0o600))
		require.NoError(t, n.Cache.Put([]driver.Dir{{Name: "volume/data", Path: data}}, storage.CachedPod{Name: name, UID: "u-" + name, At: time.Now()}))
	}
	mesh := &agenttest.Unchanging{Views: agenttest.Views{Next: []state.View{state.New().View()}}}
	return &Scrubber{
		Node: n.Node, State: mesh, Cache: n.Cache, Checkpoints: checkpoints, Layers: store, Peers: peers, Log: log,
		Checkpointer: &checkpointer.Checkpointer{Node: n.Node, State: mesh, Checkpoints: checkpoints},
		Replicas:     &replica.Store{Node: n.Node, Driver: n.Driver, Checkpoints: checkpoints},
	}, dir, layer
}

func TestScrubRepairsWhatItCan(t *testing.T) {
	sc, dir, layer := newScrubber(t)
	var at []string
	scrub := func() api.ScrubReport {
		at = nil
		r, err := sc.Scrub(t.Context(), "", func(p api.ScrubProgress) { at = append(at, p.Kind+" "+p.Name) })
		require.NoError(t, err)
		require.Greater(t, r.Bytes, int64(2000))
		return r
	}
	r := scrub()
	require.Equal(t, api.ScrubReport{Node: "ams", Layers: 1, KeptPods: 2, Checkpoints: 2, Bytes: r.Bytes, Damaged: []api.Damage{}}, r)
	require.Equal(t, []string{"layer " + string(layer), "kept pod web", "kept pod shop", "checkpoint noon", "standby standby"}, at)

	blob := filepath.Join(dir, node.LayersDir, "blobs/sha256", strings.TrimPrefix(string(layer), "sha256:")+".tar.zst")
	require.NoError(t, os.Truncate(blob, 1000))
	for _, name := range []string{"noon", "standby"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "checkpoints", name, "pages"), []byte("mammal"), 0o600))
	}
	deep, err := os.OpenRoot(filepath.Join(dir, node.CacheDir, "u-web/volume/data"))
	require.NoError(t, err)
	for range 25 { // exceeds PATH_MAX, which makes the directory unreadable
		name := strings.Repeat("x", 200)
		require.NoError(t, deep.Mkdir(name, 0o700))
		below, err := deep.OpenRoot(name)
		require.NoError(t, err)
		require.NoError(t, deep.Close())
		deep = below
	}
	require.NoError(t, deep.Close())
	outcomes := map[string]api.Outcome{}
	for _, d := range scrub().Damaged {
		outcomes[d.Kind+" "+d.Name] = d.Outcome
		require.NotEmpty(t, d.Reason)
		require.Equal(t, d.Outcome == api.Stays, d.Cure != "", d)
	}
	require.Equal(t, map[string]api.Outcome{
		"layer " + string(layer): api.Mended, "kept pod web": api.Removed, "checkpoint noon": api.Stays, "standby standby": api.Removed,
	}, outcomes)

	r = scrub()
	require.Len(t, r.Damaged, 1, "only what can't be recreated is still damaged")
	require.Equal(t, "drover checkpoint rm noon removes it", r.Damaged[0].Cure)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "checkpoints/noon/checkpoint.json"), []byte("{"), 0o600))
	require.Len(t, scrub().Damaged, 1)
	require.NoError(t, sc.Checkpointer.Remove(t.Context(), "noon"))
	require.Empty(t, scrub().Damaged)
}
