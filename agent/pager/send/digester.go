package send

import (
	"crypto/sha256"
	"hash"
	"sync"
)

// digester takes the SHA-256 of an image, of a large one beside all else that is done with it: that takes less long.
type digester struct {
	sum     hash.Hash
	buffers [2][]byte // of imagePiece; nil until they are needed
	turn    int
	taking  sync.WaitGroup
}

// buffer returns a buffer to read into. The one before stays readable until it is asked for the next.
func (d *digester) buffer() []byte {
	if d.buffers[d.turn] == nil {
		d.buffers[d.turn] = make([]byte, imagePiece)
	}
	return d.buffers[d.turn]
}

// take adds b, which was read into the buffer.
func (d *digester) take(b []byte) {
	d.taking.Wait()
	add := func() { _, _ = d.sum.Write(b) } // never fails
	if len(b) < imagePiece {
		add()
		return
	}
	d.taking.Go(add)
	d.turn = 1 - d.turn
}

// end returns the digest. Another image may follow.
func (d *digester) end() (digest [sha256.Size]byte) {
	d.taking.Wait()
	d.sum.Sum(digest[:0])
	d.sum.Reset()
	d.turn = 0
	return digest
}
