package store

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// wire returns an encoded stream.
func wire(t testing.TB, write func(*batch.Encoder) error) []byte {
	t.Helper()
	var b bytes.Buffer
	e, err := batch.NewEncoder(&b, batch.EncoderOptions{Seed: seed})
	require.NoError(t, err)
	require.NoError(t, write(e))
	require.NoError(t, e.Flush())
	return b.Bytes()
}

func TestRefusesWhatNoSourceSends(t *testing.T) {
	patch := batch.AppendPatch(nil, page('a'), page('b'))
	for name, write := range map[string]func(*batch.Encoder) error{
		"a reference to a slot without content": func(e *batch.Encoder) error { return e.Refs(run(web, 0x1000, 1), 1) },
		"references to more slots than there are": func(e *batch.Encoder) error {
			return errors.Join(e.Pages(run(web, 0x1000, 1), 1, page('a')), e.Refs(run(db, 0, 1<<30), 1))
		},
		"a change to a slot without content": func(e *batch.Encoder) error { return e.Delta(web, 0x1000, 1, 2, patch) },
		"a change to an absent page": func(e *batch.Encoder) error {
			return errors.Join(e.Absent(run(web, 0x1000, 1), 1), e.Delta(web, 0x1000, 1, 1, patch))
		},
		"content for a slot that another page has": func(e *batch.Encoder) error {
			return errors.Join(e.Pages(run(web, 0x1000, 1), 1, page('a')), e.Pages(run(web, 0x9000, 1), 1, page('b')))
		},
		"an absent page in a slot that another page has": func(e *batch.Encoder) error {
			return errors.Join(e.Pages(run(web, 0x1000, 1), 1, page('a')), e.Absent(run(web, 0x9000, 1), 1))
		},
		"a piece of an image": func(e *batch.Encoder) error { return e.Same(0, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, mib)
			err := s.Receive(context.Background(), bytes.NewReader(wire(t, write)))
			require.ErrorIs(t, err, batch.ErrCorrupt)
			require.ErrorContains(t, s.Seal(s.sum), err.Error(), "a store that failed can't be sealed")
			_, err = Open(s.dir)
			require.ErrorIs(t, err, os.ErrNotExist)
		})
	}
}

func TestLimitIsToldBeforeAnythingIsWritten(t *testing.T) {
	const limit = 4 * pager.PageSize
	for name, write := range map[string]func(*batch.Encoder) error{
		"contents": func(e *batch.Encoder) error {
			return e.Pages(run(web, 0, 5), 1, bytes.Repeat(page('a'), 5))
		},
		"the last slot": func(e *batch.Encoder) error { return e.Pages(run(web, 0, 1), math.MaxUint32-2, page('a')) },
		"absent":        func(e *batch.Encoder) error { return e.Absent(run(web, 0, 5), 1) },
		"the table":     func(e *batch.Encoder) error { return e.Zeros(run(web, 0, 2*leafPages)) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, limit)
			s.table.limit = 1
			err := s.Receive(context.Background(), bytes.NewReader(wire(t, write)))
			var full *FullError
			require.ErrorAs(t, err, &full)
			require.Equal(t, int64(limit), full.Limit)
			require.Contains(t, full.Cure(), "pageStore.limit")
			require.Zero(t, size(t, s))
		})
	}
	t.Run("what fits", func(t *testing.T) {
		s := newStore(t, limit)
		stream := wire(t, func(e *batch.Encoder) error { return e.Pages(run(web, 0, 4), 1, bytes.Repeat(page('a'), 4)) })
		require.NoError(t, s.Receive(context.Background(), bytes.NewReader(stream)))
	})
}

func TestStreamThatEndsEarly(t *testing.T) {
	stream := wire(t, func(e *batch.Encoder) error { return e.Pages(run(web, 0, 4), 1, bytes.Repeat(page('a'), 4)) })
	for n := 0; n < len(stream); n += 1 + n/3 {
		if n == 16 { // between two frames, which is a valid end
			continue
		}
		s := newStore(t, mib)
		err := s.Receive(context.Background(), bytes.NewReader(stream[:n]))
		require.ErrorIs(t, err, io.ErrUnexpectedEOF, "after %d bytes", n)
		require.Error(t, s.Receive(context.Background(), bytes.NewReader(stream)), "a second stream")
		require.Error(t, s.Seal(batch.Sum{}))
	}
}

func TestSumThatDiffers(t *testing.T) {
	pages := func(e *batch.Encoder) error { return e.Pages(run(web, 0x1000, 1), 1, page('a')) }
	right := newTotal().page(web, 0x1000, page('a')).Sum
	for name, wrong := range map[string]batch.Sum{
		"nothing":         {},
		"another content": newTotal().page(web, 0x1000, page('b')).Sum,
		"another address": newTotal().page(web, 0x2000, page('a')).Sum,
		"another space":   newTotal().page(db, 0x1000, page('a')).Sum,
		"one page more":   newTotal().page(web, 0x1000, page('a')).page(web, 0x2000, page(0)).Sum,
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, mib)
			stream := wire(t, func(e *batch.Encoder) error { return errors.Join(pages(e), e.Sum(wrong)) })
			require.ErrorContains(t, s.Receive(context.Background(), bytes.NewReader(stream)), "isn't what its source has")

			s = newStore(t, mib)
			require.NoError(t, s.Receive(context.Background(), bytes.NewReader(wire(t, pages))))
			require.Error(t, s.Seal(wrong))
			require.NoError(t, s.Seal(right))
		})
	}
}

// TestAChangeThatThePatchLacksIsNoticed omits a changed block from a patch, as a source would after a hash collision.
func TestAChangeThatThePatchLacksIsNoticed(t *testing.T) {
	now := page('a')
	now[0], now[3000] = 'b', 'b'
	seen := page('a')
	seen[0] = 'b'
	s := newStore(t, mib)
	src := feed(t, s)
	require.NoError(t, src.Pages(run(web, 0x1000, 1), 1, page('a')))
	require.NoError(t, src.Delta(web, 0x1000, 1, 1, batch.AppendPatch(nil, page('a'), seen)))
	require.NoError(t, src.Sum(newTotal().page(web, 0x1000, now).Sum))
	require.ErrorContains(t, src.end(), "isn't what its source has")
}

func TestSealBeforeTheEnd(t *testing.T) {
	s := newStore(t, mib)
	require.Error(t, s.Seal(batch.Sum{}))
	src := feed(t, s)
	require.NoError(t, src.Sum(batch.Sum{}))
	src.sync()
	require.Error(t, s.Seal(batch.Sum{}))
	require.NoError(t, src.end())
	require.NoError(t, s.Seal(batch.Sum{}), "a pod without memory")
	o := open(t, s.dir)
	require.Empty(t, o.Spaces())
	_, ok := o.View(web).Next(0, 1)
	require.False(t, ok)
}

func TestImagesThatCantBeWhole(t *testing.T) {
	for name, write := range map[string]func(*batch.Encoder) error{
		"no end":       func(e *batch.Encoder) error { return e.Data(page('a')) },
		"another size": func(e *batch.Encoder) error { return errors.Join(e.Data(page('a')), e.End(5, sha(page('a')))) },
		"another content": func(e *batch.Encoder) error {
			return errors.Join(e.Data(page('a')), e.End(pager.PageSize, sha(page('b'))))
		},
		"frames never come":  func(e *batch.Encoder) error { return errors.Join(e.After(9), e.Same(1, 1)) },
		"a slot never used":  func(e *batch.Encoder) error { return e.Same(3, 1) },
		"pages of the store": func(e *batch.Encoder) error { return e.Pages(run(web, 0, 1), 1, page('a')) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, mib)
			src := feed(t, s)
			require.NoError(t, src.Pages(run(web, 0, 1), 1, page('a')))
			require.NoError(t, src.end())
			_, _, err := s.Image(bytes.NewReader(wire(t, write)), io.Discard)
			require.Error(t, err)
		})
	}
}

func TestCreateAndRemove(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	require.NoError(t, Remove(dir), "there is none")
	s, err := Create(dir, 0)
	require.NoError(t, err)
	defer s.Close()
	require.Positive(t, s.limit, "the room of the file system")
	_, err = Create(dir, 0)
	require.ErrorIs(t, err, ErrExists)
	require.NoError(t, Remove(dir))
	require.NoError(t, Remove(dir), "again")
	require.NoDirExists(t, dir)
	_, err = Create(filepath.Join(dir, "deeper"), 0)
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestTwoStoresAtOnce(t *testing.T) {
	t.Parallel()
	for range 2 {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			TestStoreIsWhatTheModelIs(t)
		})
	}
}

// TestTableThatIsDamaged changes each part of a table.
func TestTableThatIsDamaged(t *testing.T) {
	s := newStore(t, mib)
	src := feed(t, s)
	require.NoError(t, src.Pages(run(web, 0, 1), 1, page('a')))
	require.NoError(t, src.end())
	require.NoError(t, s.Seal(s.sum))
	path := filepath.Join(s.dir, tableFile)
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	for i := range whole {
		damaged := bytes.Clone(whole)
		damaged[i] ^= 0x40
		require.NoError(t, os.WriteFile(path, damaged, 0o600))
		_, err := Open(s.dir)
		require.Error(t, err, "byte %d", i)
		require.NoError(t, os.WriteFile(path, whole[:i], 0o600))
		_, err = Open(s.dir)
		require.Error(t, err, "%d bytes", i)
	}
	require.NoError(t, os.WriteFile(path, whole, 0o600))
	open(t, s.dir)
}
