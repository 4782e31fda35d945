package tracing

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

// collector is an OTLP receiver on loopback, for both protocols.
type collector struct {
	*httptest.Server

	mu      sync.Mutex
	spans   []received
	request *http.Request // the latest
}

// received is a span, and the attributes of its resource.
type received struct {
	*tracepb.Span
	resource map[string]any
}

// newCollector returns a collector that is not started yet.
func newCollector(t *testing.T) *collector {
	c := new(collector)
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/traces", func(_ http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "application/x-protobuf", r.Header.Get("Content-Type"))
		body := r.Body
		if r.Header.Get("Content-Encoding") == "gzip" {
			body, _ = gzip.NewReader(body)
		}
		var data tracepb.TracesData
		encoded, err := io.ReadAll(body)
		assert.NoError(t, err)
		assert.NoError(t, proto.Unmarshal(encoded, &data))
		c.add(&data)
	})
	const method = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
	mux.Handle(method, connect.NewUnaryHandlerSimple(method, func(_ context.Context, data *tracepb.TracesData) (*emptypb.Empty, error) {
		c.add(data)
		return new(emptypb.Empty), nil
	}))
	c.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		c.request = r
		c.mu.Unlock()
		mux.ServeHTTP(w, r)
	}))
	c.EnableHTTP2, c.Config.Protocols = true, new(http.Protocols)
	c.Config.Protocols.SetHTTP1(true)
	c.Config.Protocols.SetHTTP2(true)
	c.Config.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(c.Close)
	return c
}

// startCollector starts a collector, and makes it the only thing that the environment configures.
func startCollector(t *testing.T) *collector {
	c := newCollector(t)
	c.Start()
	setEnv(t, "OTEL_EXPORTER_OTLP_ENDPOINT="+c.URL)
	return c
}

// setEnv replaces all OTEL_ variables.
func setEnv(t *testing.T, variables ...string) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "OTEL_") {
			t.Setenv(name, "")
			os.Unsetenv(name)
		}
	}
	for _, v := range variables {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, value)
	}
}

func (c *collector) add(data *tracepb.TracesData) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range data.GetResourceSpans() {
		for _, scope := range r.GetScopeSpans() {
			for _, s := range scope.GetSpans() {
				c.spans = append(c.spans, received{s, values(r.GetResource().GetAttributes())})
			}
		}
	}
}

// tree returns the spans by their path from the root, such as "move/precopy/round". "?" stands for a missing parent.
func (c *collector) tree() map[string][]received {
	c.mu.Lock()
	defer c.mu.Unlock()
	var path func(s received) string
	path = func(s received) string {
		if len(s.GetParentSpanId()) == 0 {
			return s.GetName()
		}
		for _, p := range c.spans {
			if bytes.Equal(p.GetSpanId(), s.GetParentSpanId()) && bytes.Equal(p.GetTraceId(), s.GetTraceId()) {
				return path(p) + "/" + s.GetName()
			}
		}
		return "?/" + s.GetName()
	}
	all := map[string][]received{}
	for _, s := range c.spans {
		all[path(s)] = append(all[path(s)], s)
	}
	return all
}

func values(attrs []*commonpb.KeyValue) map[string]any {
	all := map[string]any{}
	for _, a := range attrs {
		switch v := a.GetValue().GetValue().(type) {
		case *commonpb.AnyValue_IntValue:
			all[a.GetKey()] = int(v.IntValue)
		case *commonpb.AnyValue_DoubleValue:
			all[a.GetKey()] = v.DoubleValue
		default:
			all[a.GetKey()] = a.GetValue().GetStringValue()
		}
	}
	return all
}

// open returns a node's tracer, and its log, which may be read after Close.
func open(t *testing.T, node string) (*Tracer, *bytes.Buffer) {
	log := new(bytes.Buffer)
	tracer := Open(Node{Name: node, Site: node + "-site", Version: "v1"}, slog.New(slog.NewTextHandler(log, nil)))
	t.Cleanup(func() { tracer.Close() })
	return tracer, log
}
