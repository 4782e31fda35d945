package lasting

import (
	"io"
	"slices"
	"sync"
)

// backlog is a byte queue whose memory use follows its recent size. The zero value is an empty queue.
type backlog struct {
	blocks [][]byte // each has capacity piece
	from   int      // offset of the queue's start in the first block
	size   int
	spare  sync.Pool // dropped blocks, as *[piece]byte
}

// add appends a copy of p.
func (b *backlog) add(p []byte) {
	b.size += len(p)
	for len(p) > 0 {
		if n := len(b.blocks); n == 0 || len(b.blocks[n-1]) == piece {
			b.blocks = append(b.blocks, b.block())
		}
		last := &b.blocks[len(b.blocks)-1]
		n := min(len(p), piece-len(*last))
		*last, p = append(*last, p[:n]...), p[n:]
	}
}

// block returns an empty block.
func (b *backlog) block() []byte {
	if block, there := b.spare.Get().(*[piece]byte); there {
		return block[:0]
	}
	return make([]byte, 0, piece)
}

// drop removes the first n bytes. The queue must hold at least n.
func (b *backlog) drop(n int) {
	b.size -= n
	b.from += n
	for len(b.blocks) > 0 && (b.from >= piece || b.size == 0) {
		b.from -= len(b.blocks[0])
		b.spare.Put((*[piece]byte)(b.blocks[0][:piece]))
		b.blocks = slices.Delete(b.blocks, 0, 1)
	}
}

// writeTo writes the whole queue to w without removing anything.
func (b *backlog) writeTo(w io.Writer) error {
	from := b.from
	for _, block := range b.blocks {
		if _, err := w.Write(block[from:]); err != nil {
			return err
		}
		from = 0
	}
	return nil
}
