package agent

import (
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/configs"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

// keeper is a node with an image of one layer that fra has too, two pods that have left, a checkpoint and a standby.
func keeper(t *testing.T) (b *backend, dir string, layer state.Digest) {
	t.Helper()
	registry, fra, dir := newRegistryServer(t), newImageStore(t), t.TempDir()
	registry.push(t, "tool:1", runtime.GOARCH, 1)
	layer = pulledBy(t, registry, fra, "tool:1").Layers[0]
	store, err := volumes.OpenStore(filepath.Join(dir, volumesDir))
	require.NoError(t, err)
	log := slog.New(slog.DiscardHandler)
	i := newImages("ams", store, &memoryPeers{nodes: []string{"nyc", "fra"}, stores: map[string]*volumes.Store{"fra": fra}}, configs.Registries{}, log)
	_, err = i.Ensure(t.Context(), registry.host()+"/tool:1", pullNever, nil)
	require.NoError(t, err)
	checkpoints, err := checkpoint.Open(filepath.Join(dir, "checkpoints"))
	require.NoError(t, err)
	for _, name := range []string{"noon", "standby"} {
		d, err := checkpoints.Draft(name, 0)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(d.Dir, "pages"), []byte("memory"), 0o600))
		_, err = d.Commit(t.Context(), checkpoint.Checkpoint{Node: "ams", Standby: name == "standby"})
		require.NoError(t, err)
	}
	h := &host{node: "ams", stateDir: dir, layers: store, log: log, checkpoints: checkpoints, kept: newKept(filepath.Join(dir, keptFiles), store, 0, log)}
	h.replicas = newReplicas(filepath.Join(dir, replicaFiles), h)
	for _, name := range []string{"web", "shop"} {
		data := filepath.Join(dir, "data")
		require.NoError(t, os.MkdirAll(data, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(data, "file"), []byte(name), 0o600))
		require.NoError(t, h.kept.take([]tree{{"volume/data", data}}, keptPod{Name: name, UID: "u-" + name, At: time.Now()}))
	}
	p := &pods{host: h, images: i, ledger: &behind{views{next: []state.View{state.New().View()}}}}
	return &backend{config: configs.Config{Node: "ams"}, images: i, pods: p}, dir, layer
}

func TestScrubMendsWhatItCan(t *testing.T) {
	b, dir, layer := keeper(t)
	var at []string
	scrub := func() api.ScrubReport {
		at = nil
		r, err := b.Scrub(t.Context(), "", func(p api.ScrubProgress) { at = append(at, p.Kind+" "+p.Name) })
		require.NoError(t, err)
		require.Greater(t, r.Bytes, int64(2000))
		return r
	}
	r := scrub()
	require.Equal(t, api.ScrubReport{Node: "ams", Layers: 1, KeptPods: 2, Checkpoints: 2, Bytes: r.Bytes, Damaged: []api.Damage{}}, r)
	require.Equal(t, []string{"layer " + string(layer), "kept pod web", "kept pod shop", "checkpoint noon", "standby standby"}, at)

	blob := filepath.Join(dir, volumesDir, "blobs/sha256", strings.TrimPrefix(string(layer), "sha256:")+".tar.zst")
	require.NoError(t, os.Truncate(blob, 1000))
	for _, name := range []string{"noon", "standby"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "checkpoints", name, "pages"), []byte("mammal"), 0o600))
	}
	deep, err := os.OpenRoot(filepath.Join(dir, keptFiles, "u-web/volume/data"))
	require.NoError(t, err)
	for range 25 { // longer than a path may be: nobody can read it any more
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
	require.Len(t, r.Damaged, 1, "only what nobody can bring again is damaged still")
	require.Equal(t, "drover checkpoint rm noon removes it", r.Damaged[0].Cure)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "checkpoints/noon/checkpoint.json"), []byte("{"), 0o600))
	require.Len(t, scrub().Damaged, 1)
	require.NoError(t, b.RemoveCheckpoint(t.Context(), "noon"))
	require.Empty(t, scrub().Damaged)
}
