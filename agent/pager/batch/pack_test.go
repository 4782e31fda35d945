package batch

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func randomBytes(n int) []byte {
	rng, b := rand.New(rand.NewPCG(1, 2)), make([]byte, n)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return b
}

func TestWhatDoesNotShrinkIsLeftAsItIs(t *testing.T) {
	p, err := newPacker(nil)
	require.NoError(t, err)
	random, text := randomBytes(MaxContent), bytes.Repeat([]byte("drover "), MaxContent/7)
	for _, size := range []int{1, 100, 4096, 16384, 20000, MaxContent} {
		b, packing := p.pack(nil, random[:size])
		require.Equal(t, unpacked, packing, "%d random bytes", size)
		require.Equal(t, random[:size], b)
	}
	b, packing := p.pack([]byte("before"), text)
	require.Equal(t, packed, packing)
	require.Less(t, len(b), len(text)/10)
	require.Equal(t, "before", string(b[:6]))

	// Content that is random everywhere except in the samples is compressed, and then found to be too large.
	mixed := bytes.Clone(random)
	for i := range pieces {
		clear(mixed[(len(mixed)-pieceSize)/(pieces-1)*i:][:pieceSize])
	}
	b, packing = p.pack(nil, mixed[:MaxContent])
	require.Equal(t, packing == unpacked, bytes.Equal(b, mixed))
	require.LessOrEqual(t, len(b), len(mixed))
}

func TestALinkFasterThanPackingGetsContentsAsTheyAre(t *testing.T) {
	link := 0.0
	p, err := newPacker(func() float64 { return link })
	require.NoError(t, err)
	now, took := time.Unix(0, 0), time.Millisecond
	p.now = func() time.Time { now = now.Add(took); return now }
	text := bytes.Repeat([]byte("drover "), MaxContent/7)

	_, packing := p.pack(nil, text)
	require.Equal(t, packed, packing, "the link's rate isn't known")
	link = 2 * float64(len(text)) / took.Seconds()
	for range remeasure - 1 {
		_, packing = p.pack(nil, text)
		require.Equal(t, unpacked, packing, "packing takes twice as long as the link")
	}
	took /= 100 // more CPU time has become available
	_, packing = p.pack(nil, text)
	require.Equal(t, packed, packing, "the rate of packing is measured again")
	_, packing = p.pack(nil, text)
	require.Equal(t, packed, packing, "packing is faster now")
}

func TestPackingGoesOnSoonAfterAStretchThatDoesNotShrink(t *testing.T) {
	p, err := newPacker(nil)
	require.NoError(t, err)
	random, text := randomBytes(MaxContent), bytes.Repeat([]byte("drover, "), MaxContent/8)
	for p.toSkip < maxSkip {
		p.pack(nil, random)
		require.Less(t, p.misses, 100)
	}
	_, packing := p.pack(nil, text[:1000])
	require.Equal(t, packed, packing, "what a frozen pod waits for")
	for range maxSkip {
		_, packing = p.pack(nil, text)
		require.Equal(t, unpacked, packing)
	}
	for range 3 {
		_, packing = p.pack(nil, text)
		require.Equal(t, packed, packing)
		p.pack(nil, random) // one incompressible frame changes nothing
	}
}

// BenchmarkIncompressible measures the cost of sampling. 2 % of a core at 125 MB/s is 42 µs per frame.
func BenchmarkIncompressible(b *testing.B) {
	p, err := newPacker(nil)
	require.NoError(b, err)
	random := randomBytes(MaxContent)
	b.SetBytes(MaxContent)
	for b.Loop() {
		if p.shrinks(random) {
			b.Fatal("random bytes shrink")
		}
	}
}
