package batch_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/zeebo/xxh3"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// stream is a stream of random operations.
func stream(tb testing.TB, seed uint64, steps int) []byte {
	tb.Helper()
	s := script{rng: rand.New(rand.NewPCG(seed, 0))}
	var b bytes.Buffer
	var err error
	s.e, err = batch.NewEncoder(&b, batch.EncoderOptions{Seed: seed})
	require.NoError(tb, err)
	for range steps {
		require.NoError(tb, s.step())
	}
	require.NoError(tb, s.e.After(1))
	require.NoError(tb, s.e.Flush())
	return b.Bytes()
}

// preamble and header are the sizes in bytes of a stream preamble and a frame header.
const preamble, header = 16, 24

func TestAChangedByteIsAnError(t *testing.T) {
	whole := stream(t, 5, 12)
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range 150 {
		b := bytes.Clone(whole)
		at := rng.IntN(len(b))
		if i < preamble+header+8 {
			at = i
		}
		if at >= 8 && at < preamble {
			continue // any seed is valid; a wrong one shows only in the sum
		}
		b[at] ^= byte(1 + rng.IntN(255))
		_, err := read(t, bytes.NewReader(b))
		require.Error(t, err, "byte %d", at)
		require.NotErrorIs(t, err, io.EOF, "byte %d", at)
		if at >= preamble && !errors.Is(err, io.ErrUnexpectedEOF) {
			require.ErrorIs(t, err, batch.ErrCorrupt, "byte %d", at)
		}
	}
}

func TestAStreamEndsBetweenFramesOnly(t *testing.T) {
	whole := stream(t, 5, 12)
	for cut := 1; cut < len(whole); cut += 1 + len(whole)/80 {
		_, err := read(t, bytes.NewReader(whole[:cut]))
		if cut != preamble {
			require.ErrorIs(t, err, io.ErrUnexpectedEOF, "%d bytes", cut)
		}
	}
	_, err := read(t, bytes.NewReader(nil))
	require.ErrorIs(t, err, io.EOF)
}

func TestFramesAreInOrder(t *testing.T) {
	var b bytes.Buffer
	e, err := batch.NewEncoder(&b, batch.EncoderOptions{})
	require.NoError(t, err)
	var frames [][]byte
	for n := range uint64(3) {
		b.Reset()
		require.NoError(t, e.After(n))
		require.NoError(t, e.Flush())
		frames = append(frames, bytes.Clone(b.Bytes()))
		require.Equal(t, n+1, e.Frames())
	}
	for _, wrong := range [][]int{{0, 2}, {0, 1, 1}, {0, 2, 1}, {0, 0}} {
		var s []byte
		for _, i := range wrong {
			f := frames[i]
			if i == 0 && len(s) > 0 {
				f = f[preamble:]
			}
			s = append(s, f...)
		}
		_, err := read(t, bytes.NewReader(s))
		require.ErrorIs(t, err, batch.ErrCorrupt, "frames %v", wrong)
	}
}

func TestAnotherVersionIsRefused(t *testing.T) {
	b := stream(t, 1, 1)
	b[7]++
	_, err := read(t, bytes.NewReader(b))
	require.ErrorContains(t, err, "version 3: this agent reads 2")
}

// frame returns a stream of one frame with the given operations and content, and a valid checksum.
func frame(ops, content []byte) []byte {
	b := append([]byte("drvpage\x02"), make([]byte, 8)...)
	b = append(b, make([]byte, header)...)
	f := append(append(b, content...), ops...)[preamble:]
	binary.LittleEndian.PutUint32(f[8:], uint32(len(content)))
	binary.LittleEndian.PutUint32(f[12:], uint32(len(content)))
	binary.LittleEndian.PutUint32(f[16:], uint32(len(ops)))
	binary.LittleEndian.PutUint64(f, xxh3.HashSeed(f[8:], 0))
	return append(bytes.Clone(b[:preamble]), f...)
}

// op encodes an operation. Signed numbers become signed fields.
func op(kind byte, fields ...any) []byte {
	b := []byte{kind}
	for _, f := range fields {
		switch f := f.(type) {
		case int:
			b = binary.AppendVarint(b, int64(f))
		case uint64:
			b = binary.AppendUvarint(b, f)
		case string:
			b = append(b, f...)
		}
	}
	return b
}

func TestWhatIsBeyondTheLimitsIsRefused(t *testing.T) {
	type u = uint64
	define := op(32, u(3), u(7), u(4), "main")
	page := make([]byte, pager.PageSize)
	_, err := read(t, bytes.NewReader(frame(append(define, op(1, u(3), 5, u(1), 9)...), page)))
	require.ErrorIs(t, err, io.EOF, "this one is right")

	for what, wrong := range map[string][]byte{
		"an unknown operation":             frame(op(200), nil),
		"operation 0":                      frame(op(0), nil),
		"no operations":                    frame(nil, nil),
		"content without operations":       frame(nil, page),
		"content that none has":            frame(append(define, op(4, u(3), 5, u(1))...), page),
		"too little content":               frame(append(define, op(1, u(3), 5, u(2), 9)...), page),
		"a space without a number":         frame(op(4, u(3), 5, u(1)), nil),
		"a number given twice":             frame(append(define, define...), nil),
		"a number that is too large":       frame(op(32, u(batch.MaxSpaces), u(7), u(4), "main"), nil),
		"a name that is too long":          frame(op(32, u(3), u(7), u(300), string(make([]byte, 300))), nil),
		"a name that ends early":           frame(op(32, u(3), u(7), u(5), "main"), nil),
		"a pid that is too large":          frame(op(32, u(3), u(1<<40), u(4), "main"), nil),
		"no pages":                         frame(append(define, op(4, u(3), 5, u(0))...), nil),
		"pages before the first":           frame(append(define, op(4, u(3), -5, u(1))...), nil),
		"pages behind the last":            frame(append(define, op(4, u(3), 1<<45-1, u(2))...), nil),
		"a run that is too long":           frame(append(define, op(4, u(3), 0, u(batch.MaxRun+1))...), nil),
		"an image of no pages":             frame(op(18, 1, u(0)), nil),
		"more pages than there can be":     frame(append(define, op(4, u(3), 0, u(1<<63))...), nil),
		"content for the slot of zeros":    frame(append(define, op(1, u(3), 5, u(1), 0)...), page),
		"a reference to zeros":             frame(append(define, op(3, u(3), 5, u(1), 0)...), nil),
		"a slot below":                     frame(append(define, op(3, u(3), 5, u(1), -1)...), nil),
		"a slot beyond":                    frame(append(define, op(3, u(3), 5, u(1), maxSlot+1)...), nil),
		"slots up to beyond":               frame(append(define, op(3, u(3), 5, u(2), maxSlot)...), nil),
		"a delta of two pages":             frame(append(define, op(2, u(3), 5, u(2), 9, 0, u(0))...), nil),
		"a delta against a slot beyond":    frame(append(define, op(2, u(3), 5, u(1), 9, maxSlot, u(0))...), nil),
		"a delta against a slot below":     frame(append(define, op(2, u(3), 5, u(1), 9, -10, u(0))...), nil),
		"a patch beyond the page":          frame(append(define, op(2, u(3), 5, u(1), 9, 0, u(5))...), []byte{0xff, 0x1f, 2, 1, 2}),
		"a patch longer than its content":  frame(append(define, op(2, u(3), 5, u(1), 9, 0, u(4))...), []byte{0, 1, 1}),
		"an end without a space":           frame(op(6, u(3)), nil),
		"the end of a space that has none": frame(append(define, op(6, u(3+1<<32))...), nil),
		"a number that ends early":         frame([]byte{16, 0x80}, nil),
		"a number of more than 64 bits":    frame([]byte("\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x7f"), nil),
		"an image of slots beyond":         frame(op(18, maxSlot, u(2)), nil),
		"an image of slots that wrap":      frame(op(18, 1, ^u(0)), nil),
		"an end without its digest":        frame(op(19, u(1)), nil),
		"an end of a negative size":        frame(op(19, u(1<<63)), make([]byte, 32)),
	} {
		_, err := read(t, bytes.NewReader(wrong))
		require.ErrorIs(t, err, batch.ErrCorrupt, what)
	}
}

// TestAFrameThatUnpacksToMoreThanItSaysIsRefused understates the size of a frame that compresses well.
func TestAFrameThatUnpacksToMoreThanItSaysIsRefused(t *testing.T) {
	var b bytes.Buffer
	e, err := batch.NewEncoder(&b, batch.EncoderOptions{})
	require.NoError(t, err)
	require.NoError(t, e.Data(make([]byte, batch.MaxContent)))
	require.NoError(t, e.Flush())
	for _, says := range []uint32{100, 4096, batch.MaxContent - 1} {
		f := bytes.Clone(b.Bytes())[preamble:]
		require.EqualValues(t, 1, f[20], "packed")
		binary.LittleEndian.PutUint32(f[8:], says)
		binary.LittleEndian.PutUint64(f, xxh3.HashSeed(f[8:], 0))
		_, err = read(t, bytes.NewReader(append(bytes.Clone(b.Bytes()[:preamble]), f...)))
		require.ErrorIs(t, err, batch.ErrCorrupt)
	}
}

func FuzzDecoder(f *testing.F) {
	seeds := uint64(40)
	if testing.Short() {
		seeds = 10
	}
	for seed := range seeds {
		whole := stream(f, seed, 6)
		if len(whole) < 2<<10 {
			f.Add(whole[preamble:])
		}
	}
	type u = uint64
	define := op(32, u(3), u(7), u(4), "main")
	f.Add(frame(append(define, op(2, u(3), 5, u(1), 9, 0, u(4))...), []byte{0, 2, 1, 2})[preamble:])
	f.Add(frame(op(18, 1, u(4)), nil)[preamble:])
	f.Fuzz(func(t *testing.T, frames []byte) {
		b := append([]byte("drvpage\x02"), make([]byte, 8)...)
		for number := uint64(0); len(frames) >= header; number++ { // fix the checksums, to reach the code behind that check
			stored, ops := binary.LittleEndian.Uint32(frames[12:]), binary.LittleEndian.Uint32(frames[16:])
			size := min(uint64(header)+uint64(stored)+uint64(ops), uint64(len(frames)))
			one := bytes.Clone(frames[:size])
			binary.LittleEndian.PutUint64(one, xxh3.HashSeed(one[8:], number))
			b, frames = append(b, one...), frames[size:]
		}
		decodeAll(t, b)
	})
}

// decodeAll checks the decoder's guarantees on arbitrary input.
func decodeAll(t *testing.T, b []byte) {
	d, err := batch.NewDecoder(bytes.NewReader(b), maxSlot)
	require.NoError(t, err)
	defer d.Close()
	page := bytes.Repeat([]byte{0xa5}, 3*pager.PageSize) // to detect writes outside the page
	for {
		op, err := d.Next()
		if err != nil {
			_, again := d.Next()
			require.Equal(t, err, again)
			break
		}
		require.LessOrEqual(t, op.Run.Pages, batch.MaxRun)
		if op.Slot != pager.Zero {
			require.LessOrEqual(t, uint64(op.Slot)+uint64(max(op.Run.Pages, int(op.N), 1))-1, uint64(maxSlot))
		}
		require.LessOrEqual(t, op.Run.End(), uint64(batch.MaxAddress))
		switch op.Kind {
		case batch.Pages:
			require.Len(t, op.Content, op.Run.Pages*pager.PageSize)
			require.NotEqual(t, pager.Zero, op.Slot)
		case batch.Delta:
			require.Equal(t, 1, op.Run.Pages)
			require.LessOrEqual(t, op.Base, pager.Slot(maxSlot))
			require.NoError(t, batch.Apply(page[pager.PageSize:2*pager.PageSize], op.Content))
		}
	}
	around := bytes.Repeat([]byte{0xa5}, pager.PageSize)
	require.True(t, bytes.Equal(around, page[:pager.PageSize]) && bytes.Equal(around, page[2*pager.PageSize:]))
}

func FuzzPatch(f *testing.F) {
	f.Add([]byte{0, 4, 1, 2, 3, 4, 0xff, 0x1f, 1, 9})
	f.Fuzz(func(t *testing.T, patch []byte) {
		page := make([]byte, pager.PageSize+64)
		_ = batch.Apply(page[:pager.PageSize], patch)
		require.Equal(t, make([]byte, 64), page[pager.PageSize:])
	})
}

// endless repeats a stream's frames with increasing frame numbers.
type endless struct {
	e      *batch.Encoder
	rest   bytes.Buffer
	page   []byte
	random []byte
}

func (s *endless) Read(b []byte) (int, error) {
	for s.rest.Len() == 0 {
		run := pager.Run{Space: pager.Space{Container: "main", Pid: 1}, Start: 1 << 20, Pages: 32}
		for _, err := range []error{
			s.e.Pages(run, 1, s.page), s.e.Pages(run, 77, s.random), s.e.Refs(run, 500),
			s.e.Delta(run.Space, 4096, 8, 9, []byte{0, 1, 1}), s.e.Zeros(run), s.e.Freed(run), s.e.After(1), s.e.Flush(),
		} {
			if err != nil {
				return 0, err
			}
		}
	}
	return s.rest.Read(b)
}

func TestNothingIsAllocatedForAPage(t *testing.T) {
	s := &endless{page: bytes.Repeat([]byte("drover: "), 32*pager.PageSize/8), random: make([]byte, 32*pager.PageSize)}
	for i := range s.random {
		s.random[i] = byte(rand.Uint32())
	}
	var err error
	s.e, err = batch.NewEncoder(&s.rest, batch.EncoderOptions{})
	require.NoError(t, err)
	d, err := batch.NewDecoder(s, maxSlot)
	require.NoError(t, err)
	defer d.Close()
	steps := func() {
		for range 100 * 7 {
			_, err := d.Next()
			require.NoError(t, err)
		}
	}
	steps()
	// The race detector randomly empties pools. One allocation per frame is still far fewer than one per page.
	require.Less(t, testing.AllocsPerRun(3, steps), 100.0, "allocations for 100 frames with 64 pages each")
}

func TestADecoderHoldsLittleWhateverIsAnnounced(t *testing.T) {
	b := append([]byte("drvpage\x02"), make([]byte, 8+header)...)
	binary.LittleEndian.PutUint32(b[preamble+8:], batch.MaxContent)
	binary.LittleEndian.PutUint32(b[preamble+12:], batch.MaxContent)
	binary.LittleEndian.PutUint32(b[preamble+16:], batch.MaxOps)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 10 {
		_, err := read(t, bytes.NewReader(b))
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	}
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(10<<20))
}
