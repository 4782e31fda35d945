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

// Image sends the image file from r to w as a separate stream, and returns its size and SHA-256. Pages that the target already
// has are sent as references, so memory that a dump includes in its images is not sent twice. This needs no knowledge of the
// image format, but the pages must be at page-aligned offsets, as in CRIU's pages-*.img. The target resolves the references
// once it has the frames of the memory stream that the image names.
//
// Image may be called concurrently, also during a transfer, whose changes it sees as they happen. An image sent before
// [Sender.Final] returns may repeat content that Final sends. Before the freeze, Image sends no references.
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

// kit holds the reusable buffers for sending an image. A dump has hundreds of images, mostly small.
type kit struct {
	encoder  *batch.Encoder
	digester digester
}

// kit returns a pooled or new kit that writes to w.
func (s *Sender) kit(w io.Writer) (*kit, error) {
	if k, ok := s.kits.Get().(*kit); ok {
		k.encoder.Reset(w)
		return k, nil
	}
	enc, err := batch.NewEncoder(w, batch.EncoderOptions{Seed: s.options.Seed, LinkRate: s.options.LinkRate})
	return &kit{encoder: enc, digester: digester{sum: sha256.New()}}, err
}

// image is an image that is being sent.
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

// piece sends part of an image, with references for the pages that the target has.
func (i *image) piece(b []byte) error {
	if len(b) < pager.PageSize {
		return i.encoder.Data(b)
	}
	pages := len(b) / pager.PageSize
	slots, after := i.findSlots(b[:pages*pager.PageSize])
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

// findSlots returns the slots that hold the pages of b, and the number of frames that the target needs for them.
func (i *image) findSlots(b []byte) (found [imagePiece / pager.PageSize]pager.Slot, after uint64) {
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
