//go:build root

package images

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/agent/internal/agenttest/nodetest"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

func TestImagesRespectDiskLimit(t *testing.T) {
	var root bytes.Buffer
	w := tar.NewWriter(&root)
	require.NoError(t, w.WriteHeader(&tar.Header{Name: "model", Size: 12 * agenttest.MiB, Mode: 0o600}))
	_, err := io.CopyN(w, rand.NewChaCha8([32]byte{}), 12*agenttest.MiB)
	require.NoError(t, errors.Join(err, w.Close()))
	ams, fra, registry := agenttest.NewLayerStore(t), nodetest.WithLimit(t, 4*agenttest.MiB), agenttest.NewRegistry(t)
	loaded, err := ams.Load(t.Context(), volumes.LoadOptions{Name: "localhost/large"}, bytes.NewReader(root.Bytes()))
	require.NoError(t, err)
	peers := &agenttest.Peers{Names: []string{"ams", "nyc"}, Stores: map[string]*volumes.Store{"ams": ams, "nyc": ams}}
	f := newTestFetcher(t, registry, peers)
	f.Store = fra.Layers

	_, err = fra.Layers.Load(t.Context(), volumes.LoadOptions{Name: "large"}, &root)
	agenttest.RequireOverLimit(t, APIError("loading", err), "no space is left for the image")
	_, err = f.Ensure(t.Context(), "localhost/large", pullIfNotPresent, nil)
	agenttest.RequireOverLimit(t, err, "no space is left for the image")
	require.ErrorIs(t, f.ensureLayers(t.Context(), nil, state.Container{Layers: loaded[0].Layers}), volumes.ErrFull)
	require.Len(t, peers.Asked, 2, "no other node is tried when space is short")
	u, err := fra.Quota.Usage(t.Context())
	require.NoError(t, err)
	require.Zero(t, u.Used, "nothing is left of the image")

	registry.Push(t, "tool:1", runtime.GOARCH, 1)
	agenttest.Occupy(t, fra.Node.VolumeDir("running"), 4*agenttest.MiB)
	_, err = f.Ensure(t.Context(), registry.Host()+"/tool:1", pullAlways, nil)
	agenttest.RequireOverLimit(t, err, "no space for the 1 MiB of the image")
	require.NoError(t, os.RemoveAll(fra.Node.VolumeDir("running")))
	_, err = f.Ensure(t.Context(), registry.Host()+"/tool:1", pullAlways, nil)
	require.NoError(t, err)
}
