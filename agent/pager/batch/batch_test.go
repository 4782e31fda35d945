package batch_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

const maxSlot = 1 << 20

// script sends random operations to an encoder, and records the expected decoder output page by page.
type script struct {
	rng  *rand.Rand
	e    *batch.Encoder
	want []string
}

func (s *script) space() pager.Space {
	return pager.Space{Container: []string{"main", "side", ""}[s.rng.IntN(3)], Pid: s.rng.IntN(40)}
}

func (s *script) runOf(limit int) pager.Run {
	start := s.rng.Uint64N(1 << 20)
	if s.rng.IntN(8) == 0 {
		start = batch.MaxAddress/pager.PageSize - uint64(limit)
	}
	return pager.Run{Space: s.space(), Start: start * pager.PageSize, Pages: 1 + s.rng.IntN(limit)}
}

func (s *script) slot(pages int) pager.Slot { return 1 + pager.Slot(s.rng.IntN(maxSlot-pages)) }

// bytes are sometimes random, sometimes text.
func (s *script) bytes(n int) []byte {
	b := make([]byte, n)
	letters := 1 + s.rng.IntN(256)
	for i := range b {
		b[i] = byte(s.rng.IntN(letters))
	}
	return b
}

func (s *script) each(k batch.Kind, r pager.Run, first pager.Slot, content []byte) {
	for i := range r.Pages {
		at := r.Start + uint64(i)*pager.PageSize
		line := fmt.Sprintf("%d %s %x", k, r.Space, at)
		if first != 0 {
			line += fmt.Sprintf(" %d", first+pager.Slot(i))
		}
		if content != nil {
			line += fmt.Sprintf(" %x", sha256.Sum256(content[i*pager.PageSize:][:pager.PageSize]))
		}
		s.want = append(s.want, line)
	}
}

func (s *script) step() error {
	switch s.rng.IntN(12) {
	case 0, 1, 2:
		r := s.runOf(100)
		first, content := s.slot(r.Pages), s.bytes(r.Pages*pager.PageSize)
		s.each(batch.Pages, r, first, content)
		return s.e.Pages(r, first, content)
	case 3:
		r, slot, base := s.runOf(1), s.slot(1), s.slot(1)
		old := s.bytes(pager.PageSize)
		page := bytes.Clone(old)
		for range s.rng.IntN(5) {
			at := s.rng.IntN(pager.PageSize)
			copy(page[at:], s.bytes(s.rng.IntN(900)))
		}
		patch := batch.AppendPatch(nil, old, page)
		s.want = append(s.want, fmt.Sprintf("%d %s %x %d of %d %x", batch.Delta, r.Space, r.Start, slot, base, sha256.Sum256(patch)))
		return s.e.Delta(r.Space, r.Start, slot, base, patch)
	case 4:
		r := s.runOf(5000)
		first := s.slot(r.Pages)
		s.each(batch.Refs, r, first, nil)
		return s.e.Refs(r, first)
	case 5:
		r := s.runOf(5000)
		s.each(batch.Zeros, r, 0, nil)
		return s.e.Zeros(r)
	case 6:
		r := s.runOf(5000)
		s.each(batch.Freed, r, 0, nil)
		return s.e.Freed(r)
	case 7:
		r := s.runOf(5000)
		first := s.slot(r.Pages)
		s.each(batch.Absent, r, first, nil)
		return s.e.Absent(r, first)
	case 8:
		r := pager.Run{Space: s.space(), Start: 0, Pages: 1}
		s.each(batch.Zeros, r, 0, nil)
		s.want = append(s.want, fmt.Sprintf("%d %s", batch.Ended, r.Space))
		return errors.Join(s.e.Zeros(r), s.e.Ended(r.Space))
	case 9:
		n := s.rng.Uint64()
		s.want = append(s.want, fmt.Sprintf("%d %d", batch.After, n))
		return s.e.After(n)
	case 10:
		sum := batch.Sum{Entries: s.rng.Uint64(), Hi: s.rng.Uint64(), Lo: s.rng.Uint64()}
		s.want = append(s.want, fmt.Sprintf("%d %v", batch.SumIs, sum))
		return s.e.Sum(sum)
	default:
		return s.e.Flush()
	}
}

// read decodes a stream into the notation of script.
func read(t *testing.T, stream io.Reader) (got []string, err error) {
	t.Helper()
	d, err := batch.NewDecoder(stream, maxSlot)
	require.NoError(t, err)
	defer d.Close()
	s := script{}
	for {
		op, err := d.Next()
		if err != nil {
			return s.want, err
		}
		switch op.Kind {
		case batch.Pages, batch.Refs, batch.Zeros, batch.Freed, batch.Absent:
			s.each(op.Kind, op.Run, op.Slot, op.Content)
		case batch.Delta:
			s.want = append(s.want, fmt.Sprintf("%d %s %x %d of %d %x", op.Kind, op.Run.Space, op.Run.Start, op.Slot, op.Base, sha256.Sum256(op.Content)))
		case batch.Ended:
			s.want = append(s.want, fmt.Sprintf("%d %s", op.Kind, op.Run.Space))
		case batch.After:
			s.want = append(s.want, fmt.Sprintf("%d %d", op.Kind, op.N))
		case batch.SumIs:
			s.want = append(s.want, fmt.Sprintf("%d %v", op.Kind, op.Sum))
		default:
			s.want = append(s.want, fmt.Sprintf("unexpected %d", op.Kind))
		}
	}
}

func TestWhatIsWrittenIsRead(t *testing.T) {
	seeds := uint64(10)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		s := script{rng: rand.New(rand.NewPCG(seed, 0))}
		var stream bytes.Buffer
		var err error
		s.e, err = batch.NewEncoder(&stream, batch.EncoderOptions{Seed: seed})
		require.NoError(t, err)
		for range 40 {
			require.NoError(t, s.step(), "seed %d", seed)
		}
		require.NoError(t, s.e.Flush())
		got, err := read(t, &stream)
		require.ErrorIs(t, err, io.EOF, "seed %d", seed)
		require.Equal(t, s.want, got, "seed %d", seed)
	}
}

func TestLongRunsAreSplit(t *testing.T) {
	var stream bytes.Buffer
	e, err := batch.NewEncoder(&stream, batch.EncoderOptions{})
	require.NoError(t, err)
	const pages = 3*batch.MaxRun - 5
	space := pager.Space{Container: "main", Pid: 1}
	require.NoError(t, e.Zeros(pager.Run{Space: space, Start: 0, Pages: pages - 2}))
	require.NoError(t, e.Zeros(pager.Run{Space: space, Start: (pages - 2) * pager.PageSize, Pages: 2}))
	require.NoError(t, e.Flush())
	require.Less(t, stream.Len(), 100)
	d, err := batch.NewDecoder(&stream, maxSlot)
	require.NoError(t, err)
	defer d.Close()
	next := uint64(0)
	for {
		op, err := d.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		require.Equal(t, next, op.Run.Start)
		next = op.Run.End()
	}
	require.EqualValues(t, pages*pager.PageSize, next)
}
