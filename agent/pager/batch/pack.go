package batch

import (
	"fmt"
	"time"

	"github.com/klauspost/compress/zstd"
)

// Compression methods of a frame's content.
const (
	unpacked byte = 0
	packed   byte = 1 // one zstd frame
)

const (
	// A sample of pieces * pieceSize bytes shows whether a frame is worth compressing. On random data the sample takes a few
	// µs, while 256 KiB takes 80 µs.
	pieces    = 4
	pieceSize = 4096

	// tiny is the size in bytes below which compression costs more time than it saves on any link. A dump has one image this
	// small for each TCP connection.
	tiny = 512

	// remeasure is how often, in frames, the compressor is timed again while the link is faster.
	remeasure = 32

	// maxSkip is the most full frames that are sent unsampled after a series of incompressible ones. Memory has long stretches
	// of similar data, and a wasted attempt costs as much as encryption.
	maxSkip = 16

	// Compressed content is used only if it is smaller than 15/16 of the original.
	worthNumerator, worthDenominator = 15, 16
)

// packer compresses the frames for which that saves time.
type packer struct {
	zstd     *zstd.Encoder
	linkRate func() float64
	rate     float64 // measured compression speed in bytes per second; 0 until measured
	passed   int     // frames skipped since the last measurement because the link is faster
	misses   int     // consecutive full frames that were tried and didn't shrink
	toSkip   int     // number of upcoming full frames to skip
	now      func() time.Time
	sample   []byte
	tried    []byte
}

func newPacker(linkRate func() float64) (*packer, error) {
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(MaxContent), zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true),
		zstd.WithAllLitEntropyCompression(true)) // helps with numbers and short strings that have no long matches
	if err != nil {
		return nil, fmt.Errorf("make a zstd encoder: %w", err)
	}
	return &packer{zstd: enc, linkRate: linkRate, now: time.Now}, nil
}

// pack appends content to b. It compresses the content if the link is slower than the compressor and the content shrinks.
func (p *packer) pack(b, content []byte) ([]byte, byte) {
	if len(content) < tiny || p.linkIsFaster() {
		return append(b, content...), unpacked
	}
	if len(content) < MaxContent { // the end of a round, or small changes
		return p.try(b, content)
	}
	if p.toSkip > 0 {
		p.toSkip--
		return append(b, content...), unpacked
	}
	b, packing := p.try(b, content)
	if p.misses++; packing == packed {
		p.misses = 0
	}
	p.toSkip = min(p.misses/2, maxSkip)
	return b, packing
}

// try compresses content if a sample shrinks, and keeps the result if it is small enough.
func (p *packer) try(b, content []byte) ([]byte, byte) {
	if !p.shrinks(content) {
		return append(b, content...), unpacked
	}
	begun, start := p.now(), len(b)
	b = p.zstd.EncodeAll(content, b)
	p.measured(len(content), p.now().Sub(begun))
	if !worth(len(b)-start, len(content)) {
		return append(b[:start], content...), unpacked
	}
	return b, packed
}

func (p *packer) linkIsFaster() bool {
	if p.linkRate == nil {
		return false
	}
	if link := p.linkRate(); link <= 0 || p.rate == 0 || link <= p.rate {
		return false
	}
	if p.passed++; p.passed < remeasure {
		return true
	}
	p.passed = 0
	return false
}

// measured adds one measurement to a moving average over about ten.
func (p *packer) measured(n int, took time.Duration) {
	rate := float64(n) / max(took.Seconds(), 1e-9)
	if p.rate == 0 {
		p.rate = rate
		return
	}
	p.rate += (rate - p.rate) / 10
}

// shrinks reports whether a sample of content compresses well.
func (p *packer) shrinks(content []byte) bool {
	if len(content) <= pieces*pieceSize {
		return true // compressing all of it is as cheap as a sample
	}
	p.sample = p.sample[:0]
	for i := range pieces {
		at := (len(content) - pieceSize) / (pieces - 1) * i
		p.sample = append(p.sample, content[at:at+pieceSize]...)
	}
	p.tried = p.zstd.EncodeAll(p.sample, p.tried[:0])
	return worth(len(p.tried), len(p.sample))
}

func worth(packed, size int) bool { return packed*worthDenominator < size*worthNumerator }
