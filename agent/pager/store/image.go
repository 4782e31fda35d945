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

// Image reads one image from r, a stream of its own, and writes it to w, with what it shares with the pod's memory taken from the
// store. It waits until the memory has arrived that it needs, and so it must not be called by who is to call Receive. It returns
// the size of the image and its SHA-256, having compared that with the source's; what w has after an error is of no use. How much it may
// write is for w to limit. It may be called while others are, until the store is sealed or closed.
func (s *Store) Image(r io.Reader, w io.Writer) (size int64, digest []byte, err error) {
	sum := sha256.New()
	if size, err = s.image(r, w, sum); err != nil {
		return 0, nil, fmt.Errorf("receiving an image: %w", explain(err, s.dir))
	}
	return size, sum.Sum(nil), nil
}

// kit is what the receiving of an image needs of memory. There are hundreds, and most are small.
type kit struct {
	decoder *batch.Decoder
	out     *bufio.Writer
	pages   []byte // of copyPages; nil until they are needed
}

// kit returns one that is free, to read from r and write to w.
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

// copy writes the content of n slots from first on; of Zero, n pages of zeros.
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

// counter counts what it passes on.
type counter struct {
	w io.Writer
	n int64
}

func (c *counter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}
