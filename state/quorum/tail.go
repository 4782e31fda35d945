package quorum

import (
	"errors"
	"time"

	"github.com/drover-mesh/drover/state"
)

// How much history a server keeps for followers that are slow or were disconnected. One that has missed more gets a snapshot.
const (
	tailEntries = 1024
	tailBytes   = 4 << 20
	// longTail multiplies both while a node catches up.
	longTail = 16
	// batch is how many entries are sent to a follower at a time.
	batch = 64
)

// position is a point in the history of the state.
type position struct {
	Index  uint64 `json:"index"`  // commands applied
	Latest string `json:"latest"` // see state.View.Latest: tells apart histories of the same length
}

// entry is a command, and the position after it was applied.
type entry struct {
	at     position
	data   []byte // encoded, as state.Encode does
	result state.Result
}

// tail holds the latest commands that a machine has applied.
type tail struct {
	base    position // before the first entry
	entries []entry
	bytes   int
	pins    map[string]pin
}

// reset empties the tail, which then continues from at.
func (t *tail) reset(at position) { *t = tail{base: at} }

// A pin keeps the entries after an index, for a node that is getting them over a slow link.
type pin struct {
	index uint64
	until time.Time
}

func (t *tail) pinned() bool {
	for holder, p := range t.pins {
		if time.Now().After(p.until) {
			delete(t.pins, holder)
		} else if p.index == t.base.Index {
			return true
		}
	}
	return false
}

func (t *tail) exceeds(factor int) bool {
	return len(t.entries) > factor*tailEntries || t.bytes > factor*tailBytes
}

func (t *tail) add(e entry) {
	t.entries = append(t.entries, e)
	t.bytes += len(e.data)
	for t.exceeds(longTail) || t.exceeds(1) && !t.pinned() {
		t.base = t.entries[0].at
		t.bytes -= len(t.entries[0].data)
		t.entries[0] = entry{} // release the data, since the array is still in use
		t.entries = t.entries[1:]
	}
}

func (t *tail) end() position {
	if n := len(t.entries); n > 0 {
		return t.entries[n-1].at
	}
	return t.base
}

var (
	errGone     = errors.New("the entries are no longer kept")
	errDiverged = errors.New("the histories have diverged")
)

// after returns the next batch of entries after at, or none if at is ahead of the tail. The error is errGone or errDiverged.
func (t *tail) after(at position) ([]entry, error) {
	end := t.end()
	switch {
	case at.Index > end.Index:
		return nil, nil
	case at.Index < t.base.Index:
		return nil, errGone
	}
	known, next := t.base, int(at.Index-t.base.Index)
	if next > 0 {
		known = t.entries[next-1].at
	}
	if known != at {
		return nil, errDiverged
	}
	return append([]entry(nil), t.entries[next:min(next+batch, len(t.entries))]...), nil
}
