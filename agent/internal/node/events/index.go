package events

import (
	"hash/maphash"
	"slices"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

// The limits of a log. The oldest records are evicted to keep them.
const (
	maxEvents     = 10_000
	maxEventBytes = 4 << 20
	maxMoves      = 1_000
	maxMoveBytes  = 2 << 20
	// maxPerObject keeps one pod or node from evicting the events or moves of all others.
	maxPerObject = 250
)

// entry locates a record. It has no pointers, so the garbage collector skips the index.
type entry struct {
	key, object uint64 // hashes
	position    uint64
	time        int64
	offset      uint32 // in the file, continued by the pending bytes
	size        uint32
	revision    uint32
	own         bool // this node is its source
}

// index lists the live records of one kind, in order of position. It is searched linearly: a map would triple its size.
type index struct {
	maxCount, maxBytes int

	entries         []entry
	bytes           int
	evicted         int64  // the time of the newest record evicted for maxCount or maxBytes
	evictedPosition uint64 // the highest of any evicted record
}

// add adds an entry and evicts others as needed. It returns false if the entry is known, or too old to keep.
func (x *index) add(e entry) bool {
	if e.time <= x.evicted {
		return false
	}
	same, oldest, siblings := -1, -1, 0
	for i := range x.entries {
		switch other := &x.entries[i]; {
		case other.key == e.key:
			same = i
		case other.object == e.object:
			if siblings++; oldest < 0 || other.time < x.entries[oldest].time {
				oldest = i
			}
		}
	}
	switch {
	case same >= 0 && x.entries[same].revision >= e.revision:
		return false
	case same >= 0:
		x.remove(same)
	case siblings >= maxPerObject && e.time <= x.entries[oldest].time:
		return false
	case siblings >= maxPerObject:
		x.evict(oldest)
	}
	for len(x.entries) > 0 && (len(x.entries) >= x.maxCount || x.bytes+int(e.size) > x.maxBytes) {
		oldest := x.oldest()
		x.evicted = max(x.evicted, min(e.time, x.entries[oldest].time))
		if e.time < x.entries[oldest].time {
			return false
		}
		x.evict(oldest)
	}
	x.entries, x.bytes = append(x.entries, e), x.bytes+int(e.size)
	return true
}

func (x *index) oldest() (oldest int) {
	for i := range x.entries {
		if x.entries[i].time < x.entries[oldest].time {
			oldest = i
		}
	}
	return oldest
}

func (x *index) evict(i int) {
	x.evictedPosition = max(x.evictedPosition, x.entries[i].position)
	x.remove(i)
}

func (x *index) remove(i int) {
	x.bytes -= int(x.entries[i].size)
	x.entries = slices.Delete(x.entries, i, i+1)
}

// Key identifies the event or move that a record is about.
func Key(r *droverv1.HistoryRecord) string {
	if m := r.GetMove(); m != nil {
		return m.GetFrom() + "/" + m.GetId()
	}
	return r.GetEvent().GetId()
}

// Time returns when a record's event last happened, or its move ended.
func Time(r *droverv1.HistoryRecord) time.Time {
	if m := r.GetMove(); m != nil {
		return m.GetEnded().AsTime()
	}
	return r.GetEvent().GetTime().AsTime()
}

func (l *Log) hash(text string) uint64 { return maphash.String(l.seed, text) }

func (l *Log) object(kind, name string) uint64 { return l.hash(kind + "/" + name) }

// insert adds a record to its index. The caller holds mu.
func (l *Log) insert(r *droverv1.HistoryRecord, offset, size int) bool {
	x, object := &l.events, l.object(r.GetEvent().GetKind(), r.GetEvent().GetName())
	if m := r.GetMove(); m != nil {
		x, object = &l.moves, l.object(KindPod, m.GetPod())
	}
	return x.add(entry{
		key: l.hash(Key(r)), object: object, position: r.GetPosition(), time: Time(r).UnixNano(),
		offset: uint32(offset), size: uint32(size), revision: r.GetRevision(), own: r.GetSource() == l.node,
	})
}
