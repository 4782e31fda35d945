package tracing

import (
	"cmp"
	"context"
	"crypto/rand"
	"os"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/drover-mesh/drover/internal/traceid"
)

// converter turns recordings into spans, with the SDK's sampler, limits and resource. Only one goroutine may use it.
type converter struct {
	tracer trace.Tracer

	traceID  trace.TraceID
	spanID   trace.SpanID // of the next span; zero for a random one
	finished []sdk.ReadOnlySpan
}

func newConverter(node Node) *converter {
	host, _ := os.Hostname()
	defaults := resource.NewSchemaless(
		attribute.String("service.name", "drover"), attribute.String("service.version", node.Version), attribute.String("service.instance.id", node.Name),
		attribute.String("host.name", cmp.Or(host, node.Name)), attribute.String("drover.node.name", node.Name), attribute.String("drover.site.name", node.Site),
	)
	described, _ := resource.Merge(defaults, resource.Environment()) // only schemas can conflict, and neither has one
	c := new(converter)
	provider := sdk.NewTracerProvider(sdk.WithResource(described), sdk.WithIDGenerator(c), sdk.WithSyncer(c))
	c.tracer = provider.Tracer("github.com/drover-mesh/drover", trace.WithInstrumentationVersion(node.Version))
	return c
}

// convert returns the spans of a recording, or none if its trace is not sampled.
func (c *converter) convert(ctx context.Context, r *recording) []sdk.ReadOnlySpan {
	c.traceID = traceid.Trace(r.move)
	if r.parent.IsValid() {
		// This span stands for the parent, and never ends. The sampler sees a root with the trace's ID, as it did at the source.
		c.spanID = r.parent
		_, parent := c.tracer.Start(ctx, "move")
		ctx = trace.ContextWithRemoteSpanContext(ctx, parent.SpanContext())
	}
	c.spanID = r.id
	c.replay(ctx, &r.top, r.top.end)
	spans := c.finished
	c.finished = nil
	return spans
}

// replay makes a span and its children. One that has not ended ends with its parent.
func (c *converter) replay(ctx context.Context, s *span, parentEnd time.Time) {
	ctx, out := c.tracer.Start(ctx, s.name, trace.WithTimestamp(s.start), trace.WithSpanKind(s.kind), trace.WithAttributes(s.attrs...))
	for _, n := range s.notes {
		out.AddEvent("note", trace.WithTimestamp(n.at), trace.WithAttributes(attribute.String("drover.note", n.text)))
	}
	if s.failure != "" {
		out.SetStatus(codes.Error, s.failure)
	}
	end := cmp.Or(s.end, parentEnd)
	for _, child := range s.children {
		c.replay(ctx, child, end)
	}
	out.End(trace.WithTimestamp(end))
}

// NewIDs implements [sdk.IDGenerator].
func (c *converter) NewIDs(ctx context.Context) (trace.TraceID, trace.SpanID) {
	return c.traceID, c.NewSpanID(ctx, c.traceID)
}

// NewSpanID implements [sdk.IDGenerator].
func (c *converter) NewSpanID(context.Context, trace.TraceID) trace.SpanID {
	id := c.spanID
	c.spanID = trace.SpanID{}
	if !id.IsValid() {
		_, _ = rand.Read(id[:]) // it never fails
	}
	return id
}

// ExportSpans implements [sdk.SpanExporter].
func (c *converter) ExportSpans(_ context.Context, spans []sdk.ReadOnlySpan) error {
	c.finished = append(c.finished, spans...)
	return nil
}

// Shutdown implements [sdk.SpanExporter].
func (*converter) Shutdown(context.Context) error { return nil }
