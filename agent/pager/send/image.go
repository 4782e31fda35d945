package send

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// imagePiece is how much of an image is read at a time, in bytes.
const imagePiece = batch.MaxContent

// Image sends an image file, which r reads, as a stream of its own to w: what of it is in pages that the target has crosses as
// references. So the memory that a dump puts into its images costs no more than its last changes, without anybody knowing their
// format; it has to lie at multiples of the page size, as it does in CRIU's pages-*.img. It returns the size and the SHA-256 of
// the file. The target can use the references as soon as it has the frames of the main stream that the image names.
//
// Image may be called by several goroutines, and beside a transfer, whose changes it sees as they are made: an image of memory
// that is sent before [Sender.Final] has ended may carry contents that Final sends too. Before the freeze it makes no references.
func (s *Sender) Image(ctx context.Context, r io.Reader, w io.Writer) (size int64, digest [sha256.Size]byte, err error) {
	k, err := s.kit(w)
	if err != nil {
		return 0, digest, err
	}
	defer s.kits.Put(k)
	enc, digests := k.encoder, &k.digester
	i := &image{Sender: s, encoder: enc}
	size, err = i.send(ctx, r, digests)
	digest = digests.end()
	if err != nil {
		return size, digest, fmt.Errorf("send an image: %w", err)
	}
	if err := errors.Join(enc.End(size, digest), enc.Flush()); err != nil {
		return size, digest, fmt.Errorf("send an image: %w", err)
	}
	return size, digest, nil
}

// kit is what the sending of an image needs of memory. There are hundreds, and most are small.
type kit struct {
	encoder  *batch.Encoder
	digester digester
}

// kit returns one that is free, to write to w.
func (s *Sender) kit(w io.Writer) (*kit, error) {
	if k, ok := s.kits.Get().(*kit); ok {
		k.encoder.Reset(w)
		return k, nil
	}
	enc, err := batch.NewEncoder(w, batch.EncoderOptions{Seed: s.options.Seed, LinkRate: s.options.LinkRate})
	return &kit{encoder: enc, digester: digester{sum: sha256.New()}}, err
}

// image is an image on its way.
type image struct {
	*Sender
	encoder *batch.Encoder
	after   uint64 // frames of the main stream that the target was told to wait for
}

func (i *image) send(ctx context.Context, r io.Reader, d *digester) (size int64, err error) {
	for {
		if err := ctx.Err(); err != nil {
			return size, err
		}
		b := d.buffer()
		n, err := io.ReadFull(r, b)
		d.take(b[:n])
		size += int64(n)
		ended := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !ended {
			return size, err
		}
		if err := i.piece(b[:n]); err != nil || ended {
			return size, err
		}
	}
}

// piece sends what was read, page by page where the target may have it.
func (i *image) piece(b []byte) error {
	if len(b) < pager.PageSize {
		return i.encoder.Data(b)
	}
	pages := len(b) / pager.PageSize
	slots, after := i.look(b[:pages*pager.PageSize])
	if after > i.after {
		i.after = after
		if err := i.encoder.After(after); err != nil {
			return err
		}
	}
	for n := 0; n < pages; {
		from := n
		for n++; n < pages && slots[from] == none && slots[n] == none; n++ {
		}
		var err error
		if slots[from] == none {
			err = i.encoder.Data(b[from*pager.PageSize : n*pager.PageSize])
		} else {
			err = i.encoder.Same(slots[from], 1)
		}
		if err != nil {
			return err
		}
	}
	return i.encoder.Data(b[pages*pager.PageSize:])
}

// look finds the slots that have the pages of b, and how many frames bring them.
func (i *image) look(b []byte) (found [imagePiece / pager.PageSize]pager.Slot, after uint64) {
	var hashes [imagePiece / pager.PageSize]batch.Hash
	pages := len(b) / pager.PageSize
	for n := range pages {
		hashes[n] = i.hasher.Page(b[n*pager.PageSize:][:pager.PageSize])
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	for n := range pages {
		found[n] = none
		if hashes[n] == i.slots.hash(pager.Zero) {
			found[n] = pager.Zero
		} else if x, there := i.slots.find(hashes[n]); there && i.slots.hold {
			found[n], after = x, i.Sender.encoder.Frames()
		}
	}
	return found, after
}
