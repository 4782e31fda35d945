package main

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/apitest"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// measuring is the node ams with fixed figures.
type measuring struct{ *apitest.Backend }

func amount(milli, mib int64) *droverv1.Resources {
	return &droverv1.Resources{CpuMilli: milli, MemoryBytes: mib << 20}
}

func (measuring) TopPods(context.Context, *droverv1.TopPodsRequest) (*droverv1.TopPodsResponse, error) {
	return &droverv1.TopPodsResponse{Pods: []*droverv1.PodUsage{
		{Name: "job", Node: "ams", Used: amount(0, 0), Requests: amount(0, 0), Limits: amount(0, 0)},
		{Name: "nap", Node: "ams", Used: amount(0, 0), Requests: amount(0, 0), Limits: amount(0, 0), Asleep: true},
		{Name: "redis", Node: "ams", Used: amount(250, 96), Requests: amount(100, 128), Limits: amount(0, 128), Containers: []*droverv1.ContainerUsage{
			{Name: "main", Used: amount(0, 90), Requests: amount(0, 112), Limits: amount(0, 112)},
			{Name: "exporter", Used: amount(250, 6), Requests: amount(100, 16), Limits: amount(1000, 16)},
		}},
	}}, nil
}

func (measuring) TopNodes(context.Context, *droverv1.TopNodesRequest) (*droverv1.TopNodesResponse, error) {
	return &droverv1.TopNodesResponse{Nodes: []*droverv1.NodeUsage{{
		Name: "ams", Site: "amsterdam", Pods: 2, Used: amount(1000, 2048), Requests: amount(1250, 1024), Capacity: amount(4000, 8192),
		Store: &droverv1.StoreUsage{UsedBytes: 16 << 30, LimitBytes: 20 << 30, FreeBytes: 70 << 30},
	}}}, nil
}

// serveMeasuring serves ams in a mesh whose node fra is too old to measure, and whose node nyc is dead.
func serveMeasuring(t *testing.T) (socket string) {
	t.Helper()
	old := apitest.Serve(t, &apitest.Backend{Node: "fra"}, nil)
	peers := api.PeerClient(func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", old)
	})
	t.Cleanup(peers.CloseIdleConnections)
	socket = filepath.Join(t.TempDir(), "agent.sock")
	listener, err := api.ListenUnix(socket)
	require.NoError(t, err)
	log := slog.New(slog.DiscardHandler)
	served := make(chan error)
	go func() {
		served <- api.Serve(t.Context(), listener, api.NewHandler(measuring{fake()}, api.HandlerConfig{Node: "ams", Peers: peers, Log: log}), log)
	}()
	t.Cleanup(func() { assert.NoError(t, <-served) })
	return socket
}

func TestTop(t *testing.T) {
	socket := serveMeasuring(t)
	var transcript strings.Builder
	for _, c := range []struct {
		line string
		code int
	}{
		{"top pods", 0}, {"top po --sort-by memory -o wide", 0}, {"top pod --containers --sort-by cpu", 0},
		{"top nodes", 0}, {"top no ams -o wide", 0}, {"top node -o json", 0},
		{"top nodes fra", 4}, {"top nodes sin", 3}, {"top pods absent", 3}, {"top pods redis --node fra", 3}, {"top pods --sort-by name", 2},
	} {
		got, code := drover(t, socket, strings.Fields(c.line))
		assert.Equal(t, c.code, code, c.line)
		transcript.WriteString("$ drover " + c.line + "\n" + got.stdout.String() + got.stderr.String() + "\n")
	}
	golden(t, "top", transcript.String())
}

func TestPodListShowsACrashLoopAndWhatItDoesNotKnow(t *testing.T) {
	b, now := fake(), apitest.Created.Add(3*time.Hour)
	b.Pods[0].Phase, b.Pods[0].Reason = api.PodPending, "container work ran out of memory (OOMKilled, exit code 137) and restarts after a back-off"
	work := &b.Pods[0].Containers[1]
	work.LastExit, work.NextRestart = api.ContainerExit{Reason: "OOMKilled", Code: 137, At: now.Add(-5 * time.Second)}, now.Add(15*time.Second)
	b.Pods[1].Node, b.Pods[1].Containers = "nyc", []api.Container{{Name: "main"}}
	peers := api.PeerClient(func(context.Context, string) (net.Conn, error) {
		t.Error("the list has waited for a dead node")
		return nil, net.ErrClosed
	})
	socket := apitest.Serve(t, b, peers)
	list, _ := drover(t, socket, []string{"pod", "ls"})
	get, _ := drover(t, socket, []string{"pod", "get", "job"})
	golden(t, "pod-crash-loop", list.stdout.String()+list.stderr.String()+"\n"+get.stdout.String())
}
