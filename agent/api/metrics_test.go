package api_test

import (
	"context"
	"log/slog"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
)

func TestMetricsFromTheSocket(t *testing.T) {
	fetch := func(status int, body []byte) ([]byte, error) {
		socket := filepath.Join(t.TempDir(), "s")
		ln, err := api.ListenUnix(socket)
		require.NoError(t, err)
		mux := http.NewServeMux()
		mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = w.Write(body)
		})
		ctx, stop := context.WithCancel(t.Context())
		served := make(chan error)
		go func() { served <- api.Serve(ctx, ln, mux, slog.New(slog.DiscardHandler)) }()
		defer func() { stop(); require.NoError(t, <-served) }()
		client := api.NewClient(socket)
		defer client.Close()
		return client.Metrics(t.Context())
	}
	text, err := fetch(http.StatusOK, []byte("drover_ready 1\n"))
	require.NoError(t, err)
	require.Equal(t, "drover_ready 1\n", string(text))

	_, err = fetch(http.StatusNotFound, nil)
	require.ErrorContains(t, err, "too old")
	require.Equal(t, api.FailedPrecondition, api.AsError(err).Code)
	_, err = fetch(http.StatusServiceUnavailable, nil)
	require.ErrorContains(t, err, "503")
	_, err = fetch(http.StatusOK, make([]byte, 5<<20))
	require.ErrorContains(t, err, "larger than 4 MiB")

	_, err = api.NewClient(filepath.Join(t.TempDir(), "none")).Metrics(t.Context())
	require.ErrorContains(t, err, "no agent listens there")
}
