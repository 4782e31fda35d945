package events

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/resource"
)

const (
	// MaxResponse limits the records that one read returns, in bytes. The API's limit for a message is 4 MiB.
	MaxResponse = 3 << 20
	// maxBatch is the same for a follower or a server, which get the rest in further batches.
	maxBatch = 256 << 10
)

// selection is a copy of some entries, and the state of the log when it was made.
type selection struct {
	contents
	entries  []entry
	position uint64
}

// choose copies the entries for which keep returns true. The caller holds disk and mu.
func (l *Log) choose(keep func(*entry) bool, indexes ...*index) selection {
	s := selection{contents: l.contents(), position: l.advance()}
	for _, x := range indexes {
		for i := range x.entries {
			if keep(&x.entries[i]) {
				s.entries = append(s.entries, x.entries[i])
			}
		}
	}
	return s
}

// records reads the records that match, up to a count (0 is any) and a size. It skips those that it can't read.
func (s selection) records(match func(*droverv1.HistoryRecord) bool, limit, maxBytes int) (found []*droverv1.HistoryRecord, truncated bool) {
	size := 0
	for _, e := range s.entries {
		r := new(droverv1.HistoryRecord)
		frame, err := s.frame(e)
		if err == nil {
			_, err = decode(bytes.NewReader(frame), r)
		}
		if err != nil || !match(r) {
			continue
		}
		if size += len(frame); size > maxBytes || limit > 0 && len(found) == limit {
			return found, true
		}
		found = append(found, r)
	}
	return found, false
}

func anyRecord(*droverv1.HistoryRecord) bool { return true }

func newestFirst(a, b entry) int { return cmp.Or(cmp.Compare(b.time, a.time), byPosition(b, a)) }

// Read returns the newest records that match, newest first, or those that follow a position. It never waits for new ones.
func (l *Log) Read(req *droverv1.ReadHistoryRequest) *droverv1.ReadHistoryResponse {
	l.disk.Lock()
	defer l.disk.Unlock()
	s, resp := l.search(req)
	maxBytes := maxBatch
	if !req.GetFollow() {
		maxBytes = MaxResponse
		slices.SortFunc(s.entries, newestFirst)
	}
	match := func(r *droverv1.HistoryRecord) bool { return matches(req.GetFilter(), r) }
	resp.Records, resp.Truncated = s.records(match, int(req.GetLimit()), maxBytes)
	if req.GetFollow() && resp.GetTruncated() {
		resp.Position = resp.GetRecords()[len(resp.GetRecords())-1].GetPosition()
	}
	return resp
}

// search does the part of a read that needs only the index. The caller holds disk.
func (l *Log) search(req *droverv1.ReadHistoryRequest) (selection, *droverv1.ReadHistoryResponse) {
	l.mu.Lock()
	defer l.mu.Unlock()
	x, after, pod := &l.events, req.GetAfter(), req.GetFilter().GetPod()
	if req.GetMoves() {
		x = &l.moves
	}
	if req.GetFollow() && after == 0 {
		after = l.position
	}
	object := l.object(KindPod, pod)
	s := l.choose(func(e *entry) bool { return e.position > after && (pod == "" || e.object == object) }, x)
	resp := &droverv1.ReadHistoryResponse{Position: s.position}
	if req.GetFollow() {
		resp.Gap = x.evictedPosition > after
		return s, resp
	}
	since := max(l.created.UnixNano(), x.evicted)
	if pod != "" && len(s.entries) >= maxPerObject {
		since = max(since, slices.MaxFunc(s.entries, newestFirst).time)
	}
	resp.Since, resp.Sources = timestamppb.New(time.Unix(0, since)), slices.Collect(maps.Keys(l.received))
	if l.problem != nil {
		resp.Problem = Clip(l.problem.Error())
	}
	return s, resp
}

// matches checks the fields of a filter that search does not.
func matches(f *droverv1.HistoryFilter, r *droverv1.HistoryRecord) bool {
	move, node, other := r.GetEvent().GetMove(), r.GetEvent().GetNode(), r.GetEvent().GetOtherNode()
	if m := r.GetMove(); m != nil {
		move, node, other = m.GetId(), m.GetFrom(), m.GetTo()
	}
	return (f.GetMove() == "" || f.GetMove() == move) &&
		(f.GetNode() == "" || f.GetNode() == node || f.GetNode() == other) &&
		(r.GetMove() != nil || resource.SelectsEvent(f, r.GetEvent())) && !Time(r).Before(f.GetSince().AsTime())
}

// find returns the records that keep and match select, in the given order.
func (l *Log) find(keep func(*entry) bool, order func(a, b entry) int, match func(*droverv1.HistoryRecord) bool, limit int) []*droverv1.HistoryRecord {
	l.disk.Lock()
	defer l.disk.Unlock()
	l.mu.Lock()
	s := l.choose(keep, &l.events, &l.moves)
	l.mu.Unlock()
	slices.SortFunc(s.entries, order)
	found, _ := s.records(match, limit, maxBatch)
	return found
}

// Own returns the next batch of this node's own records after a position.
func (l *Log) Own(after uint64) []*droverv1.HistoryRecord {
	return l.find(func(e *entry) bool { return e.own && e.position > after }, byPosition, anyRecord, 0)
}

// Latest returns the newest event about a node that has one of the reasons, or nil.
func (l *Log) Latest(node string, reasons ...string) *droverv1.Event {
	object := l.object(KindNode, node)
	match := func(r *droverv1.HistoryRecord) bool { return slices.Contains(reasons, r.GetEvent().GetReason()) }
	if found := l.find(func(e *entry) bool { return e.object == object }, newestFirst, match, 1); len(found) > 0 {
		return found[0].GetEvent()
	}
	return nil
}

// Report returns the report of a successful move from this node, or nil. A nil Log has none.
func (l *Log) Report(id string) *api.Report {
	if l == nil {
		return nil
	}
	key := l.hash(l.node + "/" + id)
	found := l.find(func(e *entry) bool { return e.key == key }, byPosition, anyRecord, 1)
	if len(found) == 0 {
		return nil
	}
	m, _, _ := api.SplitFinishedMove(found[0].GetMove())
	return m.Report
}
