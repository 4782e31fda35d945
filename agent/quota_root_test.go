//go:build root

package agent

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/checkpoint"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

const mib = 1 << 20

// limited is the host fra with a diskLimit, on a large disk to which nobody else writes.
func limited(t *testing.T, limit int64) *host {
	t.Helper()
	disk := t.TempDir()
	mountDisk(t, disk, 100<<30)
	h := hostIn(t, "fra", filepath.Join(disk, "drover"))
	h.runDir, h.quota.limit = t.TempDir(), limit
	var err error
	h.layers, err = volumes.OpenStore(filepath.Join(h.stateDir, volumesDir), volumes.WithRoom(h.roomForLayers))
	require.NoError(t, err)
	h.kept.layers = h.layers
	require.NoError(t, os.Mkdir(h.kept.dir, 0o700))
	return h
}

// occupy makes a file of so many bytes in a directory.
func occupy(t *testing.T, dir string, size int) {
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "file"), make([]byte, size), 0o600))
}

// leave has a host keep so many bytes of a pod that has left.
func leave(t *testing.T, h *host, name string, size int) (kept string) {
	t.Helper()
	data := filepath.Join(h.stateDir, "data")
	occupy(t, data, size)
	require.NoError(t, h.kept.take([]tree{{"volume/data", data}}, keptPod{Name: name, UID: name, At: time.Now()}))
	return filepath.Join(h.kept.dir, name)
}

// madeStandby has a host keep a standby of a pod with so many bytes of files, packed into so many.
func madeStandby(t *testing.T, h *host, name string, files int64, packed int) checkpoint.Checkpoint {
	t.Helper()
	d, err := h.checkpoints.Draft(name, 0)
	require.NoError(t, err)
	occupy(t, filepath.Join(d.Dir, "images", "db"), packed)
	needs, err := json.Marshal(migrate.Facts{UpperBytes: files})
	require.NoError(t, err)
	p := claimant()
	p.Containers = []state.Container{{Name: "db"}}
	c, err := d.Commit(t.Context(), checkpoint.Checkpoint{Pod: p, Standby: true, Needs: needs})
	require.NoError(t, err)
	return c
}

func TestUsageTellsWhatTakesTheRoom(t *testing.T) {
	h := limited(t, 0)
	occupy(t, filepath.Join(h.stateDir, volumesDir, "layers"), 1*mib)
	occupy(t, filepath.Join(h.layers.Roots(), "u.db/upper"), 1*mib)
	leave(t, h, "web", 3*mib)
	madeStandby(t, h, "standby", 0, 4*mib)
	require.NoError(t, os.Link(filepath.Join(h.checkpoints.Dir("standby"), "images/db/file"), filepath.Join(h.replicas.dir, "memory")))
	occupy(t, h.checkpoints.Dir("noon"), 5*mib)
	occupy(t, filepath.Join(h.stateDir, "raft"), 6*mib)
	for _, elsewhere := range []string{h.namedDir("large"), filepath.Join(h.layers.Roots(), "u.db/rootfs")} {
		mountDisk(t, elsewhere, 8*mib)
		occupy(t, elsewhere, 7*mib)
	}
	require.NoError(t, os.MkdirAll(h.namedDir("tables"), 0o700))
	volume, err := os.OpenRoot(h.namedDir("tables"))
	require.NoError(t, err)
	defer volume.Close()
	deep := strings.Repeat(strings.Repeat("d", 250)+"/", 20) // longer than a path may be
	require.NoError(t, volume.MkdirAll(deep, 0o700))
	require.NoError(t, volume.WriteFile(deep+"file", make([]byte, mib), 0o600))

	u, err := h.usage(t.Context())
	require.NoError(t, err)
	require.Equal(t, []int64{1, 2, 3, 4, 5, 6, 21}, []int64{u.Images / mib, u.Pods / mib, u.Kept / mib, u.Standbys / mib, u.Checkpoints / mib, u.Other / mib, u.Used / mib})
}

func TestWhatIsKeptGivesWayBeforeAMoveIsRefused(t *testing.T) {
	h := limited(t, 10*mib)
	occupy(t, h.namedDir("running"), 3*mib)
	older, newer := leave(t, h, "older", 2*mib), leave(t, h, "newer", 2*mib)

	require.Empty(t, refusalsOfFiles(t, h, migrate.Facts{UpperBytes: 2 * mib}))
	require.Equal(t, []migrate.Refusal{{
		Node: "fra", Reason: "drover's files on fra take 7 MiB, and its diskLimit is 10MiB: no room for the 8 MiB of the pod's files",
		Cure: "remove some of what drover volume df --node fra shows, or raise diskLimit in its agent's configuration",
	}}, refusalsOfFiles(t, h, migrate.Facts{UpperBytes: 8 * mib}))
	require.DirExists(t, older, "that would not have helped")

	require.Empty(t, refusalsOfFiles(t, h, migrate.Facts{UpperBytes: 4 * mib}))
	require.NoDirExists(t, older)
	require.DirExists(t, newer)

	occupy(t, h.namedDir("running"), 11*mib)
	require.Len(t, refusalsOfFiles(t, h, migrate.Facts{UpperBytes: 1}), 1, "a pod has grown since the last count")
	var tending sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	tending.Go(func() { h.keepQuota(ctx) })
	defer tending.Wait()
	defer cancel()
	require.Eventually(t, func() bool { _, err := os.Stat(newer); return err != nil }, time.Minute, time.Millisecond)
	require.FileExists(t, filepath.Join(h.namedDir("running"), "file"))
}

func TestOnlyWhoSeemsNotToFitWaitsForACount(t *testing.T) {
	h := limited(t, 10*mib)
	counted := func(need int64) bool {
		before := h.quota.last.ended
		require.NoError(t, h.withinLimit(t.Context(), need, "it"))
		h.quota.last.took = 0 // however busy this host is
		return h.quota.last.ended != before
	}
	require.True(t, counted(mib), "nothing is known")
	occupy(t, h.namedDir("running"), 3*mib)
	require.False(t, counted(6*mib))
	others := filepath.Join(h.stateDir, "..", "others")
	occupy(t, others, 20*mib)
	require.True(t, counted(6*mib), "it may have been a pod that has written that")
	require.False(t, counted(6*mib))
	require.NoError(t, os.RemoveAll(others))
	require.Error(t, h.withinLimit(t.Context(), 8*mib, "it"), "what others remove makes no room")

	h.quota.last.took = time.Hour
	before := h.quota.last
	require.Error(t, h.withinLimit(t.Context(), 8*mib, "it"))
	require.NoError(t, os.RemoveAll(h.namedDir("running")))
	require.NoError(t, h.withinLimit(t.Context(), 8*mib, "it"))
	require.Equal(t, before, h.quota.last, "who asks again and again doesn't keep a large node counting")
}

func TestAPodThatBringsMoreThanItSaidIsStopped(t *testing.T) {
	for what, tables := range map[string]int{"a large file": 1, "copies of a file, which don't cross": 24} {
		t.Run(what, func(t *testing.T) {
			p, ams, fra := claimant(), filesHost(t, "ams"), limited(t, 4*mib)
			require.NoError(t, os.MkdirAll(ams.namedDir("tables"), 0o700))
			for i := range tables {
				require.NoError(t, os.WriteFile(filepath.Join(ams.namedDir("tables"), fmt.Sprint(i)), bytes.Repeat([]byte("x"), 3*lookAfter/tables), 0o600))
			}
			var sent bytes.Buffer
			f := source{ams}.files(p)
			f.reusing = 1
			trees, err := ams.trees(p)
			require.NoError(t, err)
			require.NoError(t, compressed(&sent, func(z *zstd.Encoder) error { return f.pack(t.Context(), z, trees, inUse{}) }))

			err = destination{fra}.ApplyUpper(t.Context(), migrate.Plan{Pod: p}, bytes.NewReader(sent.Bytes()))
			require.ErrorContains(t, err, "its diskLimit is 4MiB: no room is left for the pod's files")
			u, err := fra.usage(t.Context())
			require.NoError(t, err)
			require.Less(t, u.Used, int64(4*mib+lookAfter))
			require.NoError(t, fra.applyFiles(t.Context(), p, &sent), "one that goes on from a checkpoint has no other place")
		})
	}
}

func TestStandbysAndCheckpointsKeepTheLimit(t *testing.T) {
	ams, fra := filesHost(t, "ams"), limited(t, 10*mib)
	asked := func(p state.Pod, f migrate.Facts) []migrate.Refusal {
		plan, c := ams.goingNowhere(p), &check{}
		plan.Target = "fra"
		require.NoError(t, fra.roomForFiles(t.Context(), c, plan, f, 0))
		return c.offer.Refusals
	}
	require.Empty(t, asked(claimant(), migrate.Facts{UpperBytes: 3 * mib, MemoryBytes: 3 * mib}))
	large := migrate.Facts{UpperBytes: 3 * mib, MemoryBytes: 5 * mib}
	require.Len(t, asked(claimant(), large), 1)
	require.ErrorContains(t, fra.replicas.admit(t.Context(), madeStandby(t, ams, "large", 8*mib, 3*mib)), "no room for the 11 MiB of the standby")

	madeStandby(t, fra, "first", 100*mib, 3*mib)
	little, much := madeStandby(t, ams, "little", 101*mib, mib), madeStandby(t, ams, "much", 107*mib, mib)
	little.Since, much.Since = "first", "first"
	require.NoError(t, fra.replicas.admit(t.Context(), little))
	require.ErrorContains(t, fra.replicas.admit(t.Context(), much), "no room for the 8 MiB of the standby")
	much.Pod.Standby = &state.Standby{Node: "fra", CommitsOutput: true}
	require.NoError(t, fra.replicas.admit(t.Context(), much), "its clients would wait")
	require.Empty(t, asked(much.Pod, large))

	var archive bytes.Buffer
	require.NoError(t, ams.checkpoints.Export(t.Context(), madeStandby(t, ams, "noon", 0, 8*mib).Name, &archive))
	_, err := fra.importCheckpoint(t.Context(), "", &archive)
	requireOverLimit(t, checkpointError("importing", err), "no room for the 8 MiB of the checkpoint")
}

func requireOverLimit(t *testing.T, err error, why string) {
	t.Helper()
	require.Error(t, err)
	told := api.AsError(err)
	require.Equal(t, api.FailedPrecondition, told.Code)
	require.Contains(t, told.Why, why)
	require.Contains(t, told.Cure, "raise diskLimit")
}

func TestImagesKeepTheLimit(t *testing.T) {
	var root bytes.Buffer
	w := tar.NewWriter(&root)
	require.NoError(t, w.WriteHeader(&tar.Header{Name: "model", Size: 12 * mib, Mode: 0o600}))
	_, err := io.CopyN(w, rand.NewChaCha8([32]byte{}), 12*mib)
	require.NoError(t, errors.Join(err, w.Close()))
	ams, fra, registry := newImageStore(t), limited(t, 4*mib), newRegistryServer(t)
	loaded, err := ams.Load(t.Context(), volumes.LoadOptions{Name: "localhost/large"}, bytes.NewReader(root.Bytes()))
	require.NoError(t, err)
	peers := &memoryPeers{nodes: []string{"ams", "nyc"}, stores: map[string]*volumes.Store{"ams": ams, "nyc": ams}}
	i := imagesOf(t, registry, peers)
	i.store = fra.layers

	_, err = fra.layers.Load(t.Context(), volumes.LoadOptions{Name: "large"}, &root)
	requireOverLimit(t, imageError("loading", err), "no room is left for the image")
	_, err = i.Ensure(t.Context(), "localhost/large", pullIfNotPresent, nil)
	requireOverLimit(t, err, "no room is left for the image")
	require.ErrorIs(t, i.ensureLayers(t.Context(), state.Container{Layers: loaded[0].Layers}), volumes.ErrFull)
	require.Len(t, peers.asked, 2, "it would be as large from another node")
	u, err := fra.usage(t.Context())
	require.NoError(t, err)
	require.Zero(t, u.Used, "nothing stays of it")

	registry.push(t, "tool:1", runtime.GOARCH, 1)
	occupy(t, fra.namedDir("running"), 4*mib)
	_, err = i.Ensure(t.Context(), registry.host()+"/tool:1", pullAlways, nil)
	requireOverLimit(t, err, "no room for the 1 MiB of the image")
	require.NoError(t, os.RemoveAll(fra.namedDir("running")))
	_, err = i.Ensure(t.Context(), registry.host()+"/tool:1", pullAlways, nil)
	require.NoError(t, err)
}
