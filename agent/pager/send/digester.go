package send

import (
	"crypto/sha256"
	"hash"
	"sync"
)

// digester computes the SHA-256 of an image. For a large image it hashes in the background while the data is sent.
type digester struct {
	sum     hash.Hash
	buffers [2][]byte // imagePiece bytes each; allocated on first use
	turn    int
	taking  sync.WaitGroup
}

// buffer returns the buffer to read into. The previous one may be read until the next call.
func (d *digester) buffer() []byte {
	if d.buffers[d.turn] == nil {
		d.buffers[d.turn] = make([]byte, imagePiece)
	}
	return d.buffers[d.turn]
}

// take hashes b, which was read into the buffer.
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

// end returns the digest and resets d for the next image.
func (d *digester) end() (digest [sha256.Size]byte) {
	d.taking.Wait()
	d.sum.Sum(digest[:0])
	d.sum.Reset()
	d.turn = 0
	return digest
}
