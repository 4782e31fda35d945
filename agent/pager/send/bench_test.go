package send_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/send"
)

const gibibyte = 1 << 30

// flat is one space with one mapping of distinct pages, which are generated when they are read.
type flat struct {
	pages   int
	text    bool
	block   []byte
	exact   bool
	written []pager.Run
}

var flatSpace = pager.Space{Container: "main", Pid: 1}

func newFlat(pages int, text bool) *flat {
	f := &flat{pages: pages, text: text, block: make([]byte, 1<<20), exact: true}
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range f.block {
		f.block[i] = byte(rng.Uint32())
	}
	if text {
		words := []string{"the ", "memory ", "of a ", "pod ", "crosses ", "in rounds ", "while it ", "runs\n"}
		for at := 0; at < len(f.block); {
			at += copy(f.block[at:], words[rng.IntN(len(words))])
		}
	}
	f.written = []pager.Run{{Space: flatSpace, Pages: pages}}
	return f
}

func (f *flat) Scan(context.Context) (pager.Scan, error) {
	return pager.Scan{Written: f.written, Present: f.pages, Exact: f.exact}, nil
}

func (f *flat) Read(r pager.Run, into []byte) (int, error) {
	n := 0
	for n < len(into) {
		n += copy(into[n:], f.block)
	}
	for i := range r.Pages {
		binary.LittleEndian.PutUint64(into[i*pager.PageSize:], r.Start+uint64(i))
	}
	return len(into), nil
}

func benchmarkRound(b *testing.B, text bool, rate float64) {
	f := newFlat(gibibyte/pager.PageSize, text)
	b.SetBytes(gibibyte)
	for b.Loop() {
		s, err := send.New(f, io.Discard, send.Options{Readers: 2, LinkRate: func() float64 { return rate }})
		require.NoError(b, err)
		round, err := s.Round(context.Background())
		require.NoError(b, err)
		require.Equal(b, f.pages, round.Sent)
		b.ReportMetric(float64(round.Bytes)/gibibyte, "wire/byte")
	}
}

func BenchmarkRound(b *testing.B) {
	b.Run("incompressible", func(b *testing.B) { benchmarkRound(b, false, 125e6) })
	b.Run("text", func(b *testing.B) { benchmarkRound(b, true, 125e6) })
	b.Run("fastLink", func(b *testing.B) { benchmarkRound(b, true, 10e9) })
}

// BenchmarkUnchanged measures a round for an idle pod without write tracking.
func BenchmarkUnchanged(b *testing.B) {
	f := newFlat(gibibyte/pager.PageSize, false)
	f.exact = false
	s, err := send.New(f, io.Discard, send.Options{Readers: 2})
	require.NoError(b, err)
	_, err = s.Round(context.Background())
	require.NoError(b, err)
	b.SetBytes(gibibyte)
	for b.Loop() {
		round, err := s.Round(context.Background())
		require.NoError(b, err)
		require.Zero(b, round.Sent)
	}
}

// BenchmarkFinal measures the final transfer of 1 GiB with 1,000 scattered dirty pages.
func BenchmarkFinal(b *testing.B) {
	for b.Loop() {
		b.StopTimer()
		f := newFlat(gibibyte/pager.PageSize, false)
		s, err := send.New(f, io.Discard, send.Options{})
		require.NoError(b, err)
		_, err = s.Round(context.Background())
		require.NoError(b, err)
		f.written = nil
		for i := range 1000 {
			f.written = append(f.written, pager.Run{Space: flatSpace, Start: uint64(i) * 260 * pager.PageSize, Pages: 1})
		}
		f.block[100]++
		b.StartTimer()
		round, _, err := s.Final(context.Background())
		require.NoError(b, err)
		require.Equal(b, 1000, round.Sent+round.Deltas)
	}
}

// BenchmarkAbsent lists 1 GiB of pages that were never sent.
func BenchmarkAbsent(b *testing.B) {
	f := newFlat(gibibyte/pager.PageSize, false)
	for b.Loop() {
		s, err := send.New(f, io.Discard, send.Options{})
		require.NoError(b, err)
		round, _, err := s.Absent(context.Background())
		require.NoError(b, err)
		require.Equal(b, f.pages, round.Absent)
	}
}

// BenchmarkImage is an image of 64 MiB whose pages the target has.
func BenchmarkImage(b *testing.B) {
	f := newFlat(64<<20/pager.PageSize, false)
	s, err := send.New(f, io.Discard, send.Options{})
	require.NoError(b, err)
	_, _, err = s.Final(context.Background())
	require.NoError(b, err)
	content := make([]byte, 64<<20)
	_, err = f.Read(f.written[0], content)
	require.NoError(b, err)
	b.Run("memory", func(b *testing.B) {
		b.SetBytes(int64(len(content)))
		for b.Loop() {
			_, _, err := s.Image(context.Background(), bytes.NewReader(content), io.Discard)
			require.NoError(b, err)
		}
	})
	b.Run("small", func(b *testing.B) {
		for b.Loop() {
			_, _, err := s.Image(context.Background(), bytes.NewReader(content[:2000]), io.Discard)
			require.NoError(b, err)
		}
	})
}

// TestTheTablesAreSmall checks that the sender's 41 bytes per distinct page stay near 1 % of the memory, however full its
// tables are. It allows for other data on the heap.
func TestTheTablesAreSmall(t *testing.T) {
	f := newFlat(16<<20/pager.PageSize, false)
	s, err := send.New(f, io.Discard, send.Options{})
	require.NoError(t, err)
	round := func(pages int) uint64 {
		f.pages, f.written = pages, []pager.Run{{Space: flatSpace, Pages: pages}}
		_, err := s.Round(context.Background())
		require.NoError(t, err)
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	first := f.pages
	before := round(first)
	least := gibibyte / 4 / pager.PageSize
	if testing.Short() {
		least /= 4
	}
	for pages := least; pages < 2*least; pages += pages / 5 { // tables grow by doubling
		took, more := float64(round(pages))-float64(before), float64(pages-first)
		t.Logf("%d MiB: %.2f %%, %.1f bytes a page", pages>>8, 100*took/more/pager.PageSize, took/more)
		require.Less(t, took, more*pager.PageSize*0.012)
	}
	runtime.KeepAlive(s)
}

// BenchmarkSmallImage sends a small image, of which a pod with several processes has hundreds.
func BenchmarkSmallImage(b *testing.B) {
	s, err := send.New(newFlat(1, false), io.Discard, send.Options{})
	require.NoError(b, err)
	content := bytes.Repeat([]byte("image"), 100)
	b.ReportAllocs()
	for b.Loop() {
		_, _, err := s.Image(context.Background(), bytes.NewReader(content), io.Discard)
		require.NoError(b, err)
	}
}
