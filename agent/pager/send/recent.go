package send

import (
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// recentPages bounds the contents that are kept to make deltas against: 4 MiB.
const recentPages = 4 << 20 / pager.PageSize

// recent has the contents of pages that change again and again, by their hashes. They are much of what is left for the freeze, and
// mostly little of each changes.
type recent map[batch.Hash][]byte

// take gives a content away, nil if it isn't there.
func (r recent) take(h batch.Hash) []byte {
	content := r[h]
	delete(r, h)
	return content
}

// put keeps a copy of a content: in room, if that is one that was taken, else in place of any other if there are enough.
func (r recent) put(h batch.Hash, content, room []byte) {
	if room == nil && len(r) == recentPages {
		for other := range r {
			room = r.take(other)
			break
		}
	}
	r[h] = append(room[:0], content...)
}
