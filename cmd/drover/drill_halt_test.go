package main

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
)

// halting is an agent with a fixed answer to a halt.
type halting struct {
	*apitest.Backend
	droverv1connect.UnimplementedDrillsHandler
	answer *droverv1.HaltDrillResponse
}

func (h halting) HaltDrill(context.Context, *droverv1.HaltDrillRequest) (*droverv1.HaltDrillResponse, error) {
	return h.answer, nil
}

func serveHalting(t *testing.T, halted bool, unreachable ...string) (socket string) {
	t.Helper()
	socket = filepath.Join(t.TempDir(), "agent.sock")
	listener, err := net.Listen("unix", socket)
	require.NoError(t, err)
	backend := halting{Backend: fake(), answer: &droverv1.HaltDrillResponse{
		Nodes: []*droverv1.DrillStatus{{Node: "fra"}, {Node: "ams", Halted: halted, Drill: &droverv1.Drill{Name: "link-cut"}}}, Unreachable: unreachable,
	}}
	log, served := slog.New(slog.DiscardHandler), make(chan error)
	go func() {
		served <- api.Serve(t.Context(), listener, api.NewHandler(backend, api.HandlerConfig{Node: "ams", Log: log}), log)
	}()
	t.Cleanup(func() { assert.NoError(t, <-served) })
	return socket
}

func TestDrillHalt(t *testing.T) {
	elsewhere := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(elsewhere, "drill.json"), []byte(`{"node": "ams", "running": true}`), 0o600))
	for _, c := range []struct {
		socket, flags, want string
		code                int
	}{
		{serveHalting(t, true), "", "The drill link-cut is halted. No faults remain on ams, fra.\n", exitOK},
		{serveHalting(t, true), "-o json", `"unreachable": []`, exitOK},
		{serveHalting(t, false), "", "No drill is running.", exitOK},
		{serveHalting(t, true, "nyc"), "", "nyc did not confirm", exitUnavailable},
		{apitest.Serve(t, fake(), nil), "", "too old to take part in a drill", exitRefused},
		{filepath.Join(t.TempDir(), "agent.sock"), "", "no agent listens there", exitUnavailable},
		{filepath.Join(elsewhere, "agent.sock"), "", "does not run in the network namespace of node ams", exitUnavailable},
	} {
		got, code := drover(t, c.socket, strings.Fields("drill halt "+c.flags))
		assert.Contains(t, got.stdout.String()+got.stderr.String(), c.want)
		assert.Equal(t, c.code, code, c.want)
	}
}

func TestStatusShowsADrill(t *testing.T) {
	b := fake()
	b.Status.Drill = &api.RunningDrill{ID: "d1", Name: "link-cut", Pod: "redis", Origin: "fra", Started: apitest.Created}
	got, _ := drover(t, apitest.Serve(t, b, nil), []string{"status"})
	assert.Contains(t, got.stdout.String(), "Drill: link-cut on pod redis, started on fra 3h ago; drover drill halt ends it\n")
}
