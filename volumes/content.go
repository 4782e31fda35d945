package volumes

import (
	"cmp"
	"slices"
)

const (
	// blockSize is the unit in which file content is compared with the receiver's. It is one page of the page cache, and the
	// smallest unit that databases write. Holes are preserved where they cover whole blocks.
	blockSize = 4 << 10
	// chunkBlocks is how many blocks are read at a time. Their sums are stored together and take 8 KiB per MiB of content.
	chunkBlocks = chunkSize / blockSize
)

// contents describes the receiver's files, by name.
type contents struct {
	key   key
	files map[string]content
}

func newContents() *contents { return &contents{key: newKey(), files: make(map[string]content)} }

// content describes one file of the receiver: the sum of its entry and, for a regular file, the sums of its blocks. Holes have
// no pieces, so memory use depends on the file's data, not on its size.
type content struct {
	entry  blockSum
	size   int64
	pieces []piece // sorted
	// followed means that the sums belong to the file that the last round found, and that no newer file can be mistaken for it.
	followed bool
	// alone means that the receiver's file has no hard link through which it could change.
	alone bool
}

// piece holds the sums of chunkBlocks blocks, or fewer at the end of the file.
type piece struct {
	index int64
	sums  []blockSum
}

func (c *content) find(index int64) (int, bool) {
	return slices.BinarySearchFunc(c.pieces, index, func(p piece, index int64) int { return cmp.Compare(p.index, index) })
}

// piece returns the sums of a piece, creating it if needed. The caller may modify them.
func (c *content) piece(index int64) []blockSum {
	i, ok := c.find(index)
	if !ok {
		c.pieces = slices.Insert(c.pieces, i, piece{index, make([]blockSum, c.blocksOf(index))})
	}
	return c.pieces[i].sums
}

// blocksOf is how many blocks a piece has.
func (c *content) blocksOf(index int64) int64 {
	return min(chunkBlocks, (c.size-index*chunkSize+blockSize-1)/blockSize)
}

// resized returns a copy of c for the file after it was truncated, or extended with a hole.
func (c *content) resized(size int64) content {
	now := content{size: size, pieces: make([]piece, 0, len(c.pieces))}
	border := min(size, c.size) / blockSize // the block that may have partly shrunk or grown
	for _, p := range c.pieces {
		n := now.blocksOf(p.index)
		if n <= 0 {
			break
		}
		sums := make([]blockSum, n)
		copy(sums, p.sums)
		if at := border - p.index*chunkBlocks; size != c.size && at >= 0 && at < n && sums[at] != hole {
			sums[at] = unknown
		}
		now.pieces = append(now.pieces, piece{p.index, sums})
	}
	return now
}
