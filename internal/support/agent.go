package support

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/pprof"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/state"
)

// Collector collects files inside the agent. It reads the agent's API through its socket, as a user would.
type Collector struct {
	Host   Host
	Recent *Log
	View   func() state.View
}

var _ api.SupportCollector = (*Collector)(nil)

// CollectSupport implements [api.SupportCollector].
func (c *Collector) CollectSupport(ctx context.Context, req *droverv1.CollectRequest, send func(*droverv1.SupportFile) error) error {
	client := api.NewClient(c.Host.Config.Socket)
	defer client.Close()
	v, s := c.View(), c.Host.secrets()
	for _, n := range v.Nodes() {
		s.public = append(s.public, n.Name, n.Site)
	}
	for _, p := range v.Pods() {
		s.public = append(s.public, p.Name, p.Addr.String())
		s.addJSON(p.Manifest)
		for _, container := range p.Containers {
			s.addJSON(container.Config)
		}
	}
	if req.GetMesh() {
		return collect(ctx, meshSources(client, v), s.redactor(), send)
	}
	return collect(ctx, append(c.Host.sources(c.Recent),
		source{"status.json", func(ctx context.Context) ([]byte, error) { return indented(client.GetStatus(ctx)) }, (*redactor).json},
		source{"agent.log", func(context.Context) ([]byte, error) { return c.Recent.all.lines(), nil }, (*redactor).text},
		source{"metrics.txt", client.Metrics, (*redactor).generated},
		source{"goroutines.txt", goroutines, (*redactor).generated},
	), s.redactor(), send)
}

// meshSources lists the files about the whole mesh. Each has one JSON object on a line, so that it can be cut.
func meshSources(client *api.Client, v state.View) []source {
	asJSON := (*redactor).json
	return []source{
		{"nodes.jsonl", func(ctx context.Context) ([]byte, error) { return jsonLines(client.ListNodes(ctx)) }, asJSON},
		{"pods.jsonl", func(ctx context.Context) ([]byte, error) { return jsonLines(client.ListPods(ctx, false)) }, asJSON},
		{"manifests.jsonl", func(context.Context) ([]byte, error) { return jsonLines(manifests(v.Pods())) }, asJSON},
		{"migrations.jsonl", func(ctx context.Context) ([]byte, error) { return jsonLines(client.ListMigrations(ctx)) }, asJSON},
		{"move-history.jsonl", func(ctx context.Context) ([]byte, error) {
			resp, err := client.ListMoves(ctx, &droverv1.ListMovesRequest{})
			return historyLines(resp.GetMoves(), resp.GetCoverage(), err)
		}, asJSON},
		{"events.jsonl", func(ctx context.Context) ([]byte, error) {
			resp, err := client.ListEvents(ctx, &droverv1.ListEventsRequest{})
			return historyLines(resp.GetEvents(), resp.GetCoverage(), err)
		}, asJSON},
	}
}

func goroutines(context.Context) ([]byte, error) {
	var stacks bytes.Buffer
	err := pprof.Lookup("goroutine").WriteTo(&stacks, 2) // with each goroutine's state, and how long it has waited
	return stacks.Bytes(), err
}

func indented[T any](value T, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	data, err := json.MarshalIndent(value, "", "  ")
	return append(data, '\n'), err
}

func jsonLines[T any](values []T, err error) ([]byte, error) {
	var lines bytes.Buffer
	for _, v := range values {
		err = errors.Join(err, json.NewEncoder(&lines).Encode(v))
	}
	return lines.Bytes(), err
}

// historyLines is jsonLines for a part of the history. Its error says what the history lacks.
func historyLines[T proto.Message](messages []T, coverage *droverv1.HistoryCoverage, err error) ([]byte, error) {
	values := make([]json.RawMessage, 0, len(messages))
	for _, m := range messages {
		value, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
		if err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	if coverage.GetTruncated() {
		err = errors.Join(err, errors.New("the oldest entries are left out"))
	}
	for _, m := range coverage.GetMissing() {
		err = errors.Join(err, fmt.Errorf("it may lack the entries of %s: %s", m.GetNode(), m.GetReason()))
	}
	return jsonLines(values, err)
}
