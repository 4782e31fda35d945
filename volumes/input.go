package volumes

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// An input wraps a raw incoming stream. It stops when its context ends, counts bytes, and records the read error. That error is
// the real cause of whatever the decompressor or tar reader then reports.
type input struct {
	ctx    context.Context
	r      io.Reader
	read   int64
	report func(read int64)                             // may be nil
	space  func(ctx context.Context, bytes int64) error // checks for free disk space; may be nil
	err    error
}

func (i *input) Read(b []byte) (int, error) {
	if i.ctx.Err() != nil {
		i.err = context.Cause(i.ctx)
		return 0, i.err
	}
	n, err := i.r.Read(b)
	i.read += int64(n)
	if i.report != nil && n > 0 {
		i.report(i.read)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		i.err = err
	}
	return n, err
}

// because returns the input's own read error in place of err, if there was one.
func (i *input) because(err error) error {
	if err != nil && i.err != nil {
		return i.err
	}
	return err
}

// drain returns an error if rest has any data left.
func (i *input) drain(rest io.Reader) error {
	n, err := io.Copy(io.Discard, rest)
	if err == nil && n > 0 {
		err = fmt.Errorf("%w: %d bytes follow its end", ErrCorrupt, n)
	}
	return err
}

// An unpacked reads the decompressed form of an input and limits its size. A small file can expand to more than any disk holds.
type unpacked struct {
	r      io.Reader
	packed *input
	limits Limits
	read   int64
	look   int64 // offset of the next free-space check
}

// checkEvery is how many bytes are unpacked between two free-space checks.
const checkEvery = 8 << 20

func (u *unpacked) Read(b []byte) (int, error) {
	if in := u.packed; in.space != nil && u.read >= u.look {
		if err := in.space(in.ctx, 0); err != nil {
			in.err = err
			return 0, err
		}
		u.look = u.read + checkEvery
	}
	n, err := u.r.Read(b)
	u.read += int64(n)
	// Count headers and padding too: Limits sees only file content, and a tar may have none.
	if u.read > u.limits.Bytes+u.limits.Entries*4096 {
		return 0, fmt.Errorf("%w: the tar has more bytes than is allowed", ErrTooLarge)
	}
	if u.read > u.limits.Bytes/64 && u.read/u.limits.Ratio > u.packed.read {
		return 0, fmt.Errorf("%w: it unpacks to more than %d times its size", ErrTooLarge, u.limits.Ratio)
	}
	return n, err
}
