package volumes

import (
	"cmp"
	"slices"
)

const (
	// blockSize is the unit in which the content of files is compared with what the receiver has: a page of the page cache, and
	// the least that databases write. A hole is kept as far as it covers whole blocks.
	blockSize = 4 << 10
	// chunkBlocks is how many blocks are read at a time. What is known of them is kept together, 8 KiB for each MiB of content.
	chunkBlocks = chunkSize / blockSize
)

// contents is what a receiver has of each file, by name.
type contents struct {
	key   key
	files map[string]content
}

func newContents() *contents { return &contents{key: newKey(), files: make(map[string]content)} }

// content is what it has of one file: the sum of its entry, and of a regular file those of its blocks. Where there is no piece
// the file is a hole, so that a file costs memory by what it holds, not by its size.
type content struct {
	entry  blockSum
	size   int64
	pieces []piece // sorted
	// followed says that the sums are of the file that the last round found, and that no later one can be taken for it.
	followed bool
	// alone says that the file has no other name there, by which it could be changed.
	alone bool
}

// piece is chunkBlocks blocks, or up to the file's end.
type piece struct {
	index int64
	sums  []blockSum
}

func (c *content) find(index int64) (int, bool) {
	return slices.BinarySearchFunc(c.pieces, index, func(p piece, index int64) int { return cmp.Compare(p.index, index) })
}

// piece returns the sums of a piece, which may be written.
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

// resized is a copy of c as it is when the file was cut, or has grown by a hole.
func (c *content) resized(size int64) content {
	now := content{size: size, pieces: make([]piece, 0, len(c.pieces))}
	border := min(size, c.size) / blockSize // the block of which a part may have gone, or come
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
