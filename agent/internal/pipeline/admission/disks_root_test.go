//go:build root

package admission

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/agent/internal/custody/replica"
	"github.com/drover-mesh/drover/agent/internal/storage"
	"github.com/drover-mesh/drover/agent/internal/sys/disk"
	"github.com/drover-mesh/drover/agent/migrate"
	"github.com/drover-mesh/drover/state"
)

// nodeOnDisk returns a node with its state on a disk of that size, and with the cached files of a pod that has left.
func nodeOnDisk(t *testing.T, size int64) *nodetest.Node {
	t.Helper()
	dir := t.TempDir()
	agenttest.MountDisk(t, dir, size)
	h := nodetest.NewIn(t, "fra", dir)
	require.NoError(t, h.Cache.Put(nil, storage.CachedPod{Name: "web", UID: "u-web"}))
	return h
}

func diskRefusals(t *testing.T, h *nodetest.Node, f migrate.Facts) []migrate.Refusal {
	t.Helper()
	c := &findings{node: h.Node.Name}
	require.NoError(t, checker(h).space(t.Context(), c, migrate.Plan{Pod: agenttest.PodWithVolume()}, f, 0))
	return c.offer.Refusals
}

func TestVolumeNeedsSpaceOnItsOwnDisk(t *testing.T) {
	const small, large = 40 << 30, 1 << 40
	f := migrate.Facts{UpperBytes: 101 << 30, UpperFiles: 20, Volumes: map[string]migrate.Usage{"tables": {Bytes: 100 << 30, Files: 10}}}
	for _, at := range []string{"named", "named/tables", "named/tables/data"} {
		t.Run(at, func(t *testing.T) {
			h := nodeOnDisk(t, small)
			agenttest.MountDisk(t, h.Node.StatePath(at), large)
			require.Empty(t, diskRefusals(t, h, f))
			require.DirExists(t, filepath.Join(h.Cache.Dir, "u-web"), "nothing needs its space")
			require.Len(t, diskRefusals(t, h, migrate.Facts{UpperBytes: f.UpperBytes}), 1, "an older source does not report its volumes")

			h = nodeOnDisk(t, large)
			agenttest.MountDisk(t, h.Node.StatePath(at), small)
			refusals := diskRefusals(t, h, f)
			require.Len(t, refusals, 1)
			require.Contains(t, refusals[0].Reason, "40960 MiB free in "+h.Node.StatePath(at)+", but needs 102400 MiB for the pod's files")
			require.DirExists(t, filepath.Join(h.Cache.Dir, "u-web"), "evicting it would not free space on that disk")
		})
	}
	t.Run("one disk", func(t *testing.T) {
		refusals := diskRefusals(t, nodeOnDisk(t, 100<<30+512<<20), f)
		require.Len(t, refusals, 1, "each would fit, but not both")
	})
}

// A checkpoint that is restored in place replaces the volume, so it needs no space for a second copy.
func TestReplacedVolumeFreesItsSpace(t *testing.T) {
	h := nodeOnDisk(t, 1<<30)
	agenttest.MountDisk(t, h.Node.VolumeDir("tables"), disk.Reserve+3<<20)
	table := filepath.Join(h.Node.VolumeDir("tables"), "table")
	require.NoError(t, os.WriteFile(table, make([]byte, 2<<20), 0o600))
	f := migrate.Facts{UpperBytes: 2 << 20, UpperFiles: 2, Volumes: map[string]migrate.Usage{"tables": {Bytes: 2 << 20, Files: 2}}}
	require.Empty(t, diskRefusals(t, h, f))
	f.UpperBytes, f.Volumes["tables"] = 4<<20, migrate.Usage{Bytes: 4 << 20}
	require.Len(t, diskRefusals(t, h, f), 1)
}

func TestCacheIsEvictedBeforeRefusal(t *testing.T) {
	h := nodetest.WithLimit(t, 10*agenttest.MiB)
	agenttest.Occupy(t, h.Node.VolumeDir("running"), 3*agenttest.MiB)
	older, newer := h.CachePod(t, "older", 2*agenttest.MiB), h.CachePod(t, "newer", 2*agenttest.MiB)

	require.Empty(t, diskRefusals(t, h, migrate.Facts{UpperBytes: 2 * agenttest.MiB}))
	require.Equal(t, []migrate.Refusal{{
		Node: "fra", Reason: "drover's files on fra take 7 MiB, and its diskLimit is 10MiB: no space for the 8 MiB of the pod's files",
		Cure: "remove some of what drover volume df --node fra shows, or raise diskLimit in its agent's configuration",
	}}, diskRefusals(t, h, migrate.Facts{UpperBytes: 8 * agenttest.MiB}))
	require.DirExists(t, older, "evicting it would not have helped")

	require.Empty(t, diskRefusals(t, h, migrate.Facts{UpperBytes: 4 * agenttest.MiB}))
	require.NoDirExists(t, older)
	require.DirExists(t, newer)

	agenttest.Occupy(t, h.Node.VolumeDir("running"), 11*agenttest.MiB)
	require.Len(t, diskRefusals(t, h, migrate.Facts{UpperBytes: 1}), 1, "a pod has grown since the last usage scan")
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	running.Go(func() { h.Quota.Run(ctx) })
	defer running.Wait()
	defer cancel()
	require.Eventually(t, func() bool { _, err := os.Stat(newer); return err != nil }, time.Minute, time.Millisecond)
	require.FileExists(t, filepath.Join(h.Node.VolumeDir("running"), "file"))
}

func TestStandbysAndCheckpointsRespectDiskLimit(t *testing.T) {
	ams, fra := nodetest.New(t, "ams"), nodetest.WithLimit(t, 10*agenttest.MiB)
	replicas := &replica.Store{Node: fra.Node, Cache: fra.Cache, Checkpoints: fra.Checkpoints, Quota: fra.Quota}
	refusalsFor := func(p state.Pod, f migrate.Facts) []migrate.Refusal {
		plan, c := ams.Node.LocalPlan(p), &findings{}
		plan.Target = "fra"
		require.NoError(t, checker(fra).spaceForFiles(t.Context(), c, plan, f, 0))
		return c.offer.Refusals
	}
	require.Empty(t, refusalsFor(agenttest.PodWithVolume(), migrate.Facts{UpperBytes: 3 * agenttest.MiB, MemoryBytes: 3 * agenttest.MiB}))
	large := migrate.Facts{UpperBytes: 3 * agenttest.MiB, MemoryBytes: 5 * agenttest.MiB}
	require.Len(t, refusalsFor(agenttest.PodWithVolume(), large), 1)
	require.ErrorContains(t, replicas.Admit(t.Context(), ams.MakeStandby(t, "large", 8*agenttest.MiB, 3*agenttest.MiB)), "no space for the 11 MiB of the standby")

	fra.MakeStandby(t, "first", 100*agenttest.MiB, 3*agenttest.MiB)
	small, big := ams.MakeStandby(t, "little", 101*agenttest.MiB, agenttest.MiB), ams.MakeStandby(t, "much", 107*agenttest.MiB, agenttest.MiB)
	small.Since, big.Since = "first", "first"
	require.NoError(t, replicas.Admit(t.Context(), small))
	require.ErrorContains(t, replicas.Admit(t.Context(), big), "no space for the 8 MiB of the standby")
	big.Pod.Standby = &state.Standby{Node: "fra", CommitsOutput: true}
	require.NoError(t, replicas.Admit(t.Context(), big), "its clients would wait")
	require.Empty(t, refusalsFor(big.Pod, large))

	var archive bytes.Buffer
	require.NoError(t, ams.Checkpoints.Export(t.Context(), ams.MakeStandby(t, "noon", 0, 8*agenttest.MiB).Name, &archive))
	_, err := fra.Quota.ImportCheckpoint(t.Context(), "", &archive)
	agenttest.RequireOverLimit(t, storage.CheckpointError("importing", err), "no space for the 8 MiB of the checkpoint")
}

func checker(n *nodetest.Node) *Checker {
	return &Checker{Node: n.Node, Cache: n.Cache, Layers: n.Layers, Quota: n.Quota}
}
