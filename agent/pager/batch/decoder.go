package batch

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
	"github.com/zeebo/xxh3"

	"github.com/drover-mesh/drover/agent/pager"
)

// Decoder reads a stream written by an [Encoder]. It uses less than 1 MiB for any input. It does not allocate per operation,
// except once for the name of each space. It isn't safe for concurrent use.
type Decoder struct {
	in       *bufio.Reader
	zstd     *zstd.Decoder
	maxSlot  pager.Slot
	seed     uint64
	begun    bool
	frames   uint64 // frames read completely
	buffer   []byte // the frame
	unpacked []byte
	ops      []byte // of the frame, unread
	content  []byte // of the frame, unread
	inFrame  bool
	spaces   map[uint32]pager.Space
	last     cursor
	err      error
}

// NewDecoder returns a buffered decoder that reads from r and rejects slots above maxSlot. The caller must close it.
func NewDecoder(r io.Reader, maxSlot pager.Slot) (*Decoder, error) {
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxMemory(MaxContent),
		zstd.WithDecoderMaxWindow(MaxContent), zstd.WithDecodeAllCapLimit(true))
	if err != nil {
		return nil, fmt.Errorf("make a zstd decoder: %w", err)
	}
	return &Decoder{
		in: bufio.NewReaderSize(r, 64<<10), zstd: z, maxSlot: maxSlot, spaces: map[uint32]pager.Space{},
		buffer: make([]byte, headerSize),
	}, nil
}

// Reset starts reading a new stream from r. It is cheaper than creating a decoder.
func (d *Decoder) Reset(r io.Reader) {
	d.in.Reset(r)
	clear(d.spaces)
	*d = Decoder{in: d.in, zstd: d.zstd, maxSlot: d.maxSlot, spaces: d.spaces, buffer: d.buffer[:headerSize], unpacked: d.unpacked}
}

// Close frees the decoder's resources. It doesn't close the underlying reader.
func (d *Decoder) Close() { d.zstd.Close() }

// Hasher returns the stream's hasher. It blocks until the preamble with the seed has arrived.
func (d *Decoder) Hasher() (Hasher, error) {
	if !d.begun {
		if err := d.begin(); err != nil {
			return Hasher{}, err
		}
	}
	return NewHasher(d.seed), nil
}

// Frames returns the number of frames whose operations have all been returned by Next. An image waits for this count; see
// [After].
func (d *Decoder) Frames() uint64 {
	if d.inFrame && len(d.ops) == 0 {
		return d.frames + 1
	}
	return d.frames
}

// Next returns the next operation. It returns io.EOF if the stream ends between frames, io.ErrUnexpectedEOF if it ends within a
// frame, and [ErrCorrupt] for invalid input. Errors are final.
func (d *Decoder) Next() (Op, error) {
	for d.err == nil {
		if !d.begun {
			d.err = d.begin()
			continue
		}
		if len(d.ops) == 0 {
			d.err = d.nextFrame()
			continue
		}
		op, err := d.op()
		if err != nil {
			d.err = fmt.Errorf("%w: operation %d in frame %d: %w", ErrCorrupt, op.Kind, d.frames, err)
			continue
		}
		if op.Kind != define {
			return op, nil
		}
	}
	return Op{}, d.err
}

func (d *Decoder) begin() error {
	b := d.buffer[:preambleSize]
	if _, err := io.ReadFull(d.in, b); err != nil {
		return readError("the start of a stream of memory pages", err)
	}
	seed, err := openPreamble(b)
	if err != nil {
		return err
	}
	d.seed, d.begun = seed, true
	return nil
}

// nextFrame finishes the current frame and reads the next one.
func (d *Decoder) nextFrame() error {
	if d.inFrame {
		d.inFrame = false
		if len(d.content) > 0 {
			return fmt.Errorf("%w: %d bytes of content in frame %d belong to no operation", ErrCorrupt, len(d.content), d.frames)
		}
		d.frames++
	}
	if _, err := io.ReadFull(d.in, d.buffer[:headerSize]); err != nil {
		return readError("memory pages", err)
	}
	h, err := openHeader(d.buffer)
	if err != nil {
		return err
	}
	d.buffer = slices.Grow(d.buffer[:headerSize], h.stored+h.ops)
	frame := d.buffer[:headerSize+h.stored+h.ops]
	if _, err := io.ReadFull(d.in, frame[headerSize:]); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return readError("memory pages", err)
	}
	if binary.LittleEndian.Uint64(frame) != xxh3.HashSeed(frame[8:], d.frames) {
		return fmt.Errorf("%w: the checksum of frame %d doesn't match", ErrCorrupt, d.frames)
	}
	d.content, d.ops = frame[headerSize:headerSize+h.stored], frame[headerSize+h.stored:]
	if h.packing == packed {
		d.unpacked = slices.Grow(d.unpacked[:0], h.content)
		content, err := d.zstd.DecodeAll(d.content, d.unpacked[:0:h.content])
		if err != nil {
			return fmt.Errorf("%w: unpack frame %d: %w", ErrCorrupt, d.frames, err)
		}
		if len(content) != h.content {
			return fmt.Errorf("%w: frame %d unpacks to %d bytes instead of %d", ErrCorrupt, d.frames, len(content), h.content)
		}
		d.content = content
	}
	if h.ops == 0 {
		return fmt.Errorf("%w: frame %d is empty", ErrCorrupt, d.frames)
	}
	d.inFrame, d.last = true, cursor{}
	return nil
}

// readError wraps err, except for io.EOF, which is the normal end of a stream.
func readError(what string, err error) error {
	if err == io.EOF { //nolint:errorlint // what io.ReadFull returns is bare
		return err
	}
	return fmt.Errorf("read %s: %w", what, err)
}
