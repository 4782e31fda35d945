package store

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// Image reads one image stream from r and writes the image to w. Pages that the image shares with the pod's memory come from
// the store. Image blocks until those have arrived, so it must not run on the goroutine that calls Receive. It returns the size
// and the SHA-256 of the image, both verified against the source's. After an error, discard what was written. Limiting the size
// is up to w. Image may be called concurrently until the store is sealed or closed.
func (s *Store) Image(r io.Reader, w io.Writer) (size int64, digest []byte, err error) {
	sum := sha256.New()
	if size, err = s.image(r, w, sum); err != nil {
		return 0, nil, fmt.Errorf("receiving an image: %w", explain(err, s.dir))
	}
	return size, sum.Sum(nil), nil
}

// kit holds the reusable buffers for receiving an image. A dump has hundreds of images, mostly small.
type kit struct {
	decoder *batch.Decoder
	out     *bufio.Writer
	pages   []byte // holds copyPages pages; allocated on first use
}

// kit returns a pooled or new kit that reads from r and writes to w.
func (s *Store) kit(r io.Reader, w io.Writer) (*kit, error) {
	if k, ok := s.kits.Get().(*kit); ok {
		k.decoder.Reset(r)
		k.out.Reset(w)
		return k, nil
	}
	d, err := batch.NewDecoder(r, s.maxSlot())
	return &kit{decoder: d, out: bufio.NewWriterSize(w, copyPages*pager.PageSize)}, err
}

func (s *Store) image(r io.Reader, w io.Writer, digest hash.Hash) (int64, error) {
	k, err := s.kit(r, io.MultiWriter(w, digest))
	if err != nil {
		return 0, err
	}
	defer s.kits.Put(k)
	out := &counter{w: k.out}
	for {
		op, err := k.decoder.Next()
		if err != nil {
			return 0, unexpected(err)
		}
		switch op.Kind {
		case batch.After:
			err = s.await(op.N)
		case batch.Data:
			_, err = out.Write(op.Content)
		case batch.Same:
			err = s.copy(out, op.Slot, op.N, k)
		case batch.End:
			if err := k.out.Flush(); err != nil {
				return 0, err
			}
			if uint64(out.n) != op.N || !bytes.Equal(digest.Sum(nil), op.Content) {
				return 0, fmt.Errorf("%w: an image of %d bytes came out as %d, or with another content", batch.ErrCorrupt, op.N, out.n)
			}
			return out.n, nil
		default:
			err = fmt.Errorf("%w: operation %d is none of images", batch.ErrCorrupt, op.Kind)
		}
		if err != nil {
			return 0, err
		}
	}
}

// copyPages is how many pages of an image are copied at once.
const copyPages = 64

// copy writes the content of n slots starting at first, or n zero pages if first is Zero.
func (s *Store) copy(w io.Writer, first pager.Slot, n uint64, k *kit) error {
	if k.pages == nil {
		k.pages = make([]byte, copyPages*pager.PageSize)
	}
	for done := uint64(0); done < n; {
		part := k.pages[:min(n-done, copyPages)*pager.PageSize]
		if first == pager.Zero {
			clear(part)
		} else {
			if err := s.read(first+pager.Slot(done), part); err != nil {
				return err
			}
		}
		if _, err := w.Write(part); err != nil {
			return err
		}
		done += uint64(len(part)) / pager.PageSize
	}
	return nil
}

// counter counts the bytes written through it.
type counter struct {
	w io.Writer
	n int64
}

func (c *counter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}
