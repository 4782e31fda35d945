package lasting

import (
	"io"
	"slices"
	"sync"
)

// backlog is a queue of bytes that takes no more memory than it has held lately. Its zero value is empty.
type backlog struct {
	blocks [][]byte // of the capacity piece
	from   int      // of the first, where the queue begins
	size   int
	spare  sync.Pool // of *[piece]byte: blocks that were dropped
}

// add copies p to its end.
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

// block returns an empty one.
func (b *backlog) block() []byte {
	if block, there := b.spare.Get().(*[piece]byte); there {
		return block[:0]
	}
	return make([]byte, 0, piece)
}

// drop takes n bytes from its beginning, which it has.
func (b *backlog) drop(n int) {
	b.size -= n
	b.from += n
	for len(b.blocks) > 0 && (b.from >= piece || b.size == 0) {
		b.from -= len(b.blocks[0])
		b.spare.Put((*[piece]byte)(b.blocks[0][:piece]))
		b.blocks = slices.Delete(b.blocks, 0, 1)
	}
}

// writeTo writes all of it, which it keeps.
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
