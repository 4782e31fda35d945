package events

import (
	"cmp"
	"maps"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/state"
)

// The types of events, and the kinds of objects that they are about.
const (
	Normal  = "Normal"
	Warning = "Warning"

	KindPod  = "pod"
	KindNode = "node"
)

const (
	// MaxText is the longest message or reason that is kept, in bytes.
	MaxText = 1024
	// foldWindow is the longest pause within a series. It is well above the longest restart back-off.
	foldWindow = 30 * time.Minute
	// maxSeries limits how many series are open at once.
	maxSeries = 512
)

// Event is something that happened on this node.
type Event struct {
	Type    string
	Reason  string
	Pod     string // "" if it is about the node
	Node    string // the node that it is about, if that is another one
	Message string
	Object  state.ObjectKey // the applied object that it is about, instead of a pod or node
	// Series folds repeats: events with the same Reason, Pod and Series become one, with a count. "" never folds.
	Series string
}

type seriesKey struct{ reason, pod, series string }

// series is a run of repeats.
type series struct {
	id          string
	first, last time.Time
	count       uint32
}

// Emit records an event. It does no I/O, and does nothing on a nil Log.
func (l *Log) Emit(e Event) {
	if l == nil {
		return
	}
	s := l.fold(e, time.Now())
	out := &droverv1.Event{
		Id: s.id, Time: timestamppb.New(s.last), FirstTime: timestamppb.New(s.first), Count: s.count,
		Type: e.Type, Reason: e.Reason, Kind: KindPod, Name: e.Pod, Node: l.node, Message: e.Message,
	}
	if key := e.Object; key.Kind == state.ObjectNamespace {
		out.Kind, out.Name = resource.EventNamespace, key.Name
	} else if key.Kind != "" {
		out.Kind, out.Name = strings.ToLower(string(key.Kind)), state.QualifiedName(key.Namespace, key.Name)
	} else if e.Pod == "" {
		out.Kind, out.Name = KindNode, cmp.Or(e.Node, l.node)
	}
	l.AddEvent(l.node, out)
}

// fold returns the series that e continues or begins.
func (l *Log) fold(e Event, now time.Time) series {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := seriesKey{e.Reason, e.Pod, e.Series}
	s, open := l.series[key]
	if !open || now.Sub(s.last) > foldWindow {
		s = series{id: l.node + "/" + strconv.FormatUint(l.advance(), 36), first: now}
	}
	s.last, s.count = now, s.count+1
	if !open && len(l.series) >= maxSeries {
		maps.DeleteFunc(l.series, func(_ seriesKey, old series) bool { return now.Sub(old.last) > foldWindow })
	}
	if e.Series != "" && (open || len(l.series) < maxSeries) {
		l.series[key] = s
	}
	return s
}

// AddEvent records an event whose id and time the caller has chosen, unless the log has it already. It takes ownership of e.
// source is this node if the servers should get the event, or else "".
func (l *Log) AddEvent(source string, e *droverv1.Event) {
	e.Message, e.Count = Clip(e.GetMessage()), max(e.GetCount(), 1)
	if e.GetFirstTime() == nil {
		e.FirstTime = e.GetTime()
	}
	l.addLocal(&droverv1.HistoryRecord{Source: source, Revision: e.GetCount(), Body: &droverv1.HistoryRecord_Event{Event: e}})
}

// AddMove is AddEvent for a finished move. It replaces a record of the move that has a lower revision.
func (l *Log) AddMove(source string, revision uint32, m *droverv1.FinishedMove) {
	l.addLocal(&droverv1.HistoryRecord{Source: source, Revision: revision, Body: &droverv1.HistoryRecord_Move{Move: m}})
}

// Clip makes text one line of valid UTF-8 with at most MaxText bytes.
func Clip(text string) string {
	text = strings.ReplaceAll(strings.ToValidUTF8(text, "?"), "\n", "; ")
	if len(text) <= MaxText {
		return text
	}
	return strings.ToValidUTF8(text[:MaxText-len("...")], "") + "..."
}
