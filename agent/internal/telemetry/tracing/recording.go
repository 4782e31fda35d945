package tracing

import (
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
)

const (
	// maxDetails limits the rounds, notes and operations of one move at one node. A step that is retried can have any number.
	maxDetails = 200
	// maxText limits a note or an error, in bytes.
	maxText = 2 << 10
)

// recording is what one node has done for one attempt of a move.
type recording struct {
	move, pod, uid string
	id             trace.SpanID // of top; zero for a random one
	parent         trace.SpanID // of top; zero if that is the trace's root
	top            span
	details        int
}

// admit reports whether there is room for another detail.
func (r *recording) admit() bool {
	r.details++
	return r.details <= maxDetails
}

// span holds the contents of a span until it is exported.
type span struct {
	name       string
	kind       trace.SpanKind
	start, end time.Time
	attrs      []attribute.KeyValue
	failure    string // why it failed, or ""
	notes      []note
	children   []*span
}

// note becomes a span event.
type note struct {
	at   time.Time
	text string
}

func (s *span) set(attrs ...attribute.KeyValue) { s.attrs = append(s.attrs, attrs...) }

func (s *span) child(name string, start time.Time) *span {
	c := &span{name: name, start: start}
	s.children = append(s.children, c)
	return c
}

// describe returns the attributes that both ends give a move.
func describe(id, pod, from, to, mode string) []attribute.KeyValue {
	return []attribute.KeyValue{
		attribute.String("drover.move.id", id), attribute.String("drover.pod.name", pod),
		attribute.String("drover.move.source", from), attribute.String("drover.move.target", to), attribute.String("drover.move.mode", mode),
	}
}

// clean makes text fit for a span. One string that is not UTF-8, such as a file name in an error, would fail the whole export.
func clean(text string) string {
	if len(text) > maxText {
		text = text[:maxText] + "…"
	}
	return strings.ToValidUTF8(text, "\uFFFD")
}
