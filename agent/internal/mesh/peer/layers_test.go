package peer

import (
	"archive/tar"
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/internal/agenttest"
	"github.com/drover-mesh/drover/state"
	"github.com/drover-mesh/drover/volumes"
)

func TestFetchLayer(t *testing.T) {
	w := newSite(t)
	var content bytes.Buffer
	files := tar.NewWriter(&content)
	large := bytes.Repeat([]byte("0123456789abcdef"), 40_000)
	require.NoError(t, files.WriteHeader(&tar.Header{Name: "large", Mode: 0o644, Size: int64(len(large))}))
	_, err := files.Write(large)
	require.NoError(t, err)
	require.NoError(t, files.Close())
	loaded, err := w.layers.Load(t.Context(), volumes.LoadOptions{Name: "large"}, &content)
	require.NoError(t, err)

	p := w.peer("eve") // any node of the mesh may fetch layers, even outside a move
	r, err := p.FetchLayer(t.Context(), loaded[0].Digest)
	require.NoError(t, err)
	to := agenttest.NewLayerStore(t)
	require.NoError(t, to.Import(t.Context(), loaded[0].Digest, r))
	require.NoError(t, r.Close())
	require.True(t, to.Has(loaded[0].Digest))

	_, err = p.FetchLayer(t.Context(), state.Digest("sha256:"+strings.Repeat("0", 64)))
	require.ErrorContains(t, err, "there is no layer sha256:000")
	_, err = p.FetchLayer(t.Context(), "sha256:../../../etc/passwd")
	require.ErrorContains(t, err, "there is no layer")
	r, err = p.FetchLayer(t.Context(), loaded[0].Digest)
	require.NoError(t, err)
	require.NoError(t, r.Close(), "closed before the end")
}
