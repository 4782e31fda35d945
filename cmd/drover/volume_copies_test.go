package main

import (
	"context"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

type twoCopies struct {
	droverv1connect.UnimplementedCopiesHandler
}

func (twoCopies) ListCopies(context.Context, *droverv1.ListCopiesRequest) (*droverv1.ListCopiesResponse, error) {
	return &droverv1.ListCopiesResponse{Copies: []*droverv1.SavedCopy{
		{Name: "standby-7-db", Kind: "standby", Volume: "db"}, {Name: "left-7-db", Kind: "left", Volume: "db"},
	}}, nil
}

func (twoCopies) RecoverCopy(context.Context, *droverv1.RecoverCopyRequest) (*droverv1.RecoverCopyResponse, error) {
	return &droverv1.RecoverCopyResponse{Node: "fra"}, nil
}

func TestRecoveringAStandbyAsAnotherVolumeWarns(t *testing.T) {
	socket, mux := filepath.Join(t.TempDir(), "agent.sock"), http.NewServeMux()
	mux.Handle(droverv1connect.NewCopiesHandler(twoCopies{}))
	listener, err := api.ListenUnix(socket)
	require.NoError(t, err)
	served := make(chan error, 1)
	go func() { served <- api.Serve(t.Context(), listener, mux, slog.New(slog.DiscardHandler)) }()
	t.Cleanup(func() { require.NoError(t, <-served) })
	for args, warns := range map[string]bool{"standby-7-db old": true, "standby-7-db db": false, "left-7-db old": false} {
		c, code := drover(t, socket, strings.Fields("volume recover "+args))
		require.Equal(t, exitOK, code, &c.stderr)
		require.Equal(t, warns, strings.Contains(c.stderr.String(), "the standby of volume db, which cannot fail over"), args)
	}
}
