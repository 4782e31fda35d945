package batch

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/drover-mesh/drover/agent/pager"
)

// maxOp is the largest encoded size of an operation, without its content.
const maxOp = 1 + 5*binary.MaxVarintLen64 + MaxName

// EncoderOptions configures an [Encoder].
type EncoderOptions struct {
	Seed uint64 // of the page hashes
	// LinkRate returns the link's throughput in bytes per second, or 0 if it is unknown. It is called once per frame and may be
	// nil. Nothing is compressed if the link is faster than the compressor.
	LinkRate func() float64
}

// Encoder writes operations to a stream. It merges adjacent pages with adjacent slots into one run, even across calls. It
// copies its input and writes each frame with one call of Write. Errors are final. It isn't safe for concurrent use.
type Encoder struct {
	w       io.Writer
	seed    uint64
	packer  *packer
	spaces  numbers
	frames  uint64 // written
	content []byte // of the next frame
	ops     []byte
	frame   []byte
	run     open
	last    cursor
	err     error
}

// open is a run that the next call may extend.
type open struct {
	kind  Kind // 0: there is none
	space uint32
	page  uint64 // number of its first page
	pages uint64
	slot  uint64
}

// follows reports whether first continues the run's slots. Only zeros continue a run of zeros.
func (o *open) follows(first pager.Slot) bool {
	if o.slot == uint64(pager.Zero) || first == pager.Zero {
		return o.slot == uint64(first)
	}
	return uint64(first) == o.slot+o.pages
}

// cursor is where the last operation of a frame ended.
type cursor struct{ page, slot uint64 }

// NewEncoder returns an encoder for w. It writes nothing until a frame is full or [Encoder.Flush] is called.
func NewEncoder(w io.Writer, o EncoderOptions) (*Encoder, error) {
	p, err := newPacker(o.LinkRate)
	if err != nil {
		return nil, err
	}
	return &Encoder{w: w, seed: o.Seed, packer: p, frame: appendPreamble(nil, o.Seed)}, nil
}

// Reset starts a new stream to w. It reuses the encoder's buffers of almost 1 MiB.
func (e *Encoder) Reset(w io.Writer) {
	*e = Encoder{
		w: w, seed: e.seed, packer: e.packer, content: e.content[:0], ops: e.ops[:0], frame: appendPreamble(e.frame[:0], e.seed),
	}
}

// Pages sends the content of the pages of r, to be stored in consecutive slots starting at first.
func (e *Encoder) Pages(r pager.Run, first pager.Slot, content []byte) error {
	for len(content) > 0 {
		fit := (MaxContent - len(e.content)) / pager.PageSize
		if fit == 0 {
			if err := e.Flush(); err != nil {
				return err
			}
			continue
		}
		n := min(fit, len(content)/pager.PageSize)
		if err := e.extend(Pages, pager.Run{Space: r.Space, Start: r.Start, Pages: n}, first); err != nil {
			return err
		}
		e.content = append(e.content, content[:n*pager.PageSize]...)
		r.Start, first, content = r.Start+uint64(n)*pager.PageSize, first+pager.Slot(n), content[n*pager.PageSize:]
	}
	return e.err
}

// Delta sends the page at address as a patch from [AppendPatch] against slot base, to be stored in slot s.
func (e *Encoder) Delta(space pager.Space, address uint64, s, base pager.Slot, patch []byte) error {
	if err := e.begin(len(patch)); err != nil {
		return err
	}
	number, err := e.number(space)
	if err != nil {
		return err
	}
	e.ops = append(e.ops, byte(Delta))
	e.appendRun(number, address/pager.PageSize, 1)
	e.appendSlot(uint64(s), 1)
	e.ops = binary.AppendVarint(e.ops, int64(base)-int64(s))
	e.ops = binary.AppendUvarint(e.ops, uint64(len(patch)))
	e.content = append(e.content, patch...)
	return nil
}

// Refs points the pages of r to consecutive slots starting at first, whose content the target already has.
func (e *Encoder) Refs(r pager.Run, first pager.Slot) error { return e.extend(Refs, r, first) }

// Zeros marks the pages of r as zero.
func (e *Encoder) Zeros(r pager.Run) error { return e.extend(Zeros, r, 0) }

// Freed marks the pages of r as gone.
func (e *Encoder) Freed(r pager.Run) error { return e.extend(Freed, r, 0) }

// Absent points the pages of r to consecutive slots starting at first, whose content the target must fetch later.
func (e *Encoder) Absent(r pager.Run, first pager.Slot) error { return e.extend(Absent, r, first) }

// Same appends up to [MaxRun] pages to an image, taken from consecutive slots starting at first. If first is Zero, all are
// zero.
func (e *Encoder) Same(first pager.Slot, pages int) error {
	if o := &e.run; o.kind == Same && o.follows(first) && o.pages+uint64(pages) <= MaxRun {
		e.run.pages += uint64(pages)
		return e.err
	}
	if err := e.begin(0); err != nil {
		return err
	}
	e.run = open{kind: Same, slot: uint64(first), pages: uint64(pages)}
	return nil
}

// Data appends literal bytes to an image.
func (e *Encoder) Data(content []byte) error {
	for len(content) > 0 {
		n := min(MaxContent-len(e.content), len(content))
		if n == 0 {
			if err := e.Flush(); err != nil {
				return err
			}
			continue
		}
		if err := e.plain(Data, n, uint64(n)); err != nil {
			return err
		}
		e.content = append(e.content, content[:n]...)
		content = content[n:]
	}
	return e.err
}

// End ends an image of size bytes, whose SHA-256 is digest.
func (e *Encoder) End(size int64, digest [32]byte) error {
	if err := e.plain(End, len(digest), uint64(size)); err != nil {
		return err
	}
	e.content = append(e.content, digest[:]...)
	return nil
}

// Ended marks space and all its pages as gone.
func (e *Encoder) Ended(space pager.Space) error {
	number, err := e.number(space) // the space may be known only from an earlier stream
	if err != nil {
		return err
	}
	if err := e.plain(Ended, 0, uint64(number)); err != nil {
		return err
	}
	e.spaces.release(space)
	return nil
}

// Sum sends the expected checksum of the target's table.
func (e *Encoder) Sum(s Sum) error { return e.plain(SumIs, 0, s.Entries, s.Hi, s.Lo) }

// After marks that the rest of an image depends on the first n frames of the memory stream; see [Encoder.Frames].
func (e *Encoder) After(n uint64) error { return e.plain(After, 0, n) }

// Frames returns the number of frames in the stream, including the one not yet flushed.
func (e *Encoder) Frames() uint64 {
	if e.run.kind != 0 || len(e.ops) > 0 {
		return e.frames + 1
	}
	return e.frames
}

// plain appends an operation that has only numeric fields, and ensures that the frame has space for content bytes.
func (e *Encoder) plain(k Kind, content int, fields ...uint64) error {
	if err := e.begin(content); err != nil {
		return err
	}
	e.ops = append(e.ops, byte(k))
	for _, f := range fields {
		e.ops = binary.AppendUvarint(e.ops, f)
	}
	return nil
}

// extend extends the open run, or closes it and opens another. It splits a run that is longer than MaxRun.
func (e *Encoder) extend(k Kind, r pager.Run, first pager.Slot) error {
	for ; r.Pages > MaxRun; r.Pages -= MaxRun {
		if err := e.extend(k, pager.Run{Space: r.Space, Start: r.Start, Pages: MaxRun}, first); err != nil {
			return err
		}
		r.Start, first = r.Start+MaxRun*pager.PageSize, first+MaxRun
	}
	number, err := e.number(r.Space)
	if err != nil {
		return err
	}
	page, slots := r.Start/pager.PageSize, k != Zeros && k != Freed
	if o := &e.run; o.kind == k && o.space == number && page == o.page+o.pages &&
		o.pages+uint64(r.Pages) <= MaxRun && (!slots || uint64(first) == o.slot+o.pages) {
		o.pages += uint64(r.Pages)
		return e.err
	}
	if err := e.begin(0); err != nil {
		return err
	}
	e.run = open{kind: k, space: number, page: page, pages: uint64(r.Pages), slot: uint64(first)}
	return nil
}

// begin closes the open run. It flushes the frame unless there is space for one operation, one run and content bytes.
func (e *Encoder) begin(content int) error {
	e.close()
	if len(e.ops)+2*maxOp > MaxOps || len(e.content)+content > MaxContent {
		return e.Flush()
	}
	return e.err
}

// close encodes the open run.
func (e *Encoder) close() {
	o := e.run
	if o.kind == 0 {
		return
	}
	e.run = open{}
	e.ops = append(e.ops, byte(o.kind))
	if o.kind == Same {
		e.appendSlot(o.slot, o.pages)
		e.ops = binary.AppendUvarint(e.ops, o.pages)
		return
	}
	e.appendRun(o.space, o.page, o.pages)
	if o.kind != Zeros && o.kind != Freed {
		e.appendSlot(o.slot, o.pages)
	}
}

func (e *Encoder) appendRun(space uint32, page, pages uint64) {
	e.ops = binary.AppendUvarint(e.ops, uint64(space))
	e.ops = binary.AppendVarint(e.ops, int64(page-e.last.page))
	e.ops = binary.AppendUvarint(e.ops, pages)
	e.last.page = page + pages
}

func (e *Encoder) appendSlot(slot, slots uint64) {
	e.ops = binary.AppendVarint(e.ops, int64(slot-e.last.slot))
	e.last.slot = slot + slots
}

// number returns the number of a space, and defines it in the stream on first use.
func (e *Encoder) number(s pager.Space) (uint32, error) {
	if n, known := e.spaces.of(s); known {
		return n, e.err
	}
	if err := e.begin(0); err != nil {
		return 0, err
	}
	if len(s.Container) > MaxName || s.Pid < 0 {
		e.err = fmt.Errorf("write the memory of %s: its name has more than %d bytes, or its pid is negative", s, MaxName)
		return 0, e.err
	}
	n, ok := e.spaces.assign(s)
	if !ok {
		e.err = fmt.Errorf("write the memory of %s: it has more than %d processes", s, MaxSpaces)
		return 0, e.err
	}
	e.ops = append(e.ops, byte(define))
	e.ops = binary.AppendUvarint(e.ops, uint64(n))
	e.ops = binary.AppendUvarint(e.ops, uint64(s.Pid))
	e.ops = binary.AppendUvarint(e.ops, uint64(len(s.Container)))
	e.ops = append(e.ops, s.Container...)
	return n, nil
}

// Flush writes the buffered operations, if any, as one frame.
func (e *Encoder) Flush() error {
	e.close()
	if e.err != nil || len(e.ops) == 0 {
		return e.err
	}
	start := len(e.frame) // the preamble precedes the first frame
	e.frame = slices.Grow(e.frame, headerSize+len(e.content)+len(e.ops))[:start+headerSize]
	h := header{content: len(e.content), ops: len(e.ops)}
	e.frame, h.packing = e.packer.pack(e.frame, e.content)
	h.stored = len(e.frame) - start - headerSize
	e.frame = append(e.frame, e.ops...)
	h.seal(e.frame[start:], e.frames)
	if _, err := e.w.Write(e.frame); err != nil {
		e.err = fmt.Errorf("write memory pages: %w", err)
		return e.err
	}
	e.frames++
	e.frame, e.content, e.ops, e.last = e.frame[:0], e.content[:0], e.ops[:0], cursor{}
	return nil
}
