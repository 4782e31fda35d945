package send

import (
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// recentPages limits the cache of delta bases to 4 MiB.
const recentPages = 4 << 20 / pager.PageSize

// recent caches the content of frequently changing pages by hash. These pages make up much of the final transfer, and usually
// only a few bytes of each change.
type recent map[batch.Hash][]byte

// take removes and returns the content for h, or nil if it is not cached.
func (r recent) take(h batch.Hash) []byte {
	content := r[h]
	delete(r, h)
	return content
}

// put caches a copy of content. It reuses buf, a result of take, if that is not nil. Otherwise, if the cache is full, it evicts
// an arbitrary entry.
func (r recent) put(h batch.Hash, content, buf []byte) {
	if buf == nil && len(r) == recentPages {
		for other := range r {
			buf = r.take(other)
			break
		}
	}
	r[h] = append(buf[:0], content...)
}
