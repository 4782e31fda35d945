package batch

import (
	"fmt"
	"time"

	"github.com/klauspost/compress/zstd"
)

// Packings of a frame's content.
const (
	unpacked byte = 0
	packed   byte = 1 // one zstd frame
)

const (
	// pieces of pieceSize bytes of a content are packed to find out whether all of it is worth packing. On random data this
	// takes some µs, where packing 256 KiB of it takes 80.
	pieces    = 4
	pieceSize = 4096

	// tiny is the size in bytes below which packing takes longer than any link would for what it saves. A dump has such an image for each
	// TCP connection.
	tiny = 512

	// remeasure is after how many contents that weren't packed, because the link is faster, one is: to see whether it still is.
	remeasure = 32

	// maxShunned bounds how many full contents are not even looked at after some that didn't shrink: memory comes in long stretches of
	// one kind, and to pack in vain takes as long as to encrypt.
	maxShunned = 16

	// worth is how small the packed content has to be for it: below 15/16 of what it was.
	worthNumerator, worthDenominator = 15, 16
)

// packer decides of each content whether to pack it, and does.
type packer struct {
	zstd     *zstd.Encoder
	linkRate func() float64
	rate     float64 // of packing, in bytes a second, as measured; 0 before the first
	passed   int     // contents that weren't packed since, because the link is faster
	vain     int     // full contents in a row that were looked at, and didn't shrink
	shunned  int     // so many are not looked at from now on
	now      func() time.Time
	sample   []byte
	tried    []byte
}

func newPacker(linkRate func() float64) (*packer, error) {
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(MaxContent), zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true),
		zstd.WithAllLitEntropyCompression(true)) // numbers and short strings repeat bytes, if nothing longer
	if err != nil {
		return nil, fmt.Errorf("make a zstd encoder: %w", err)
	}
	return &packer{zstd: enc, linkRate: linkRate, now: time.Now}, nil
}

// pack appends content to b, packed if that pays: if the link is slower than packing is, and the content shrinks.
func (p *packer) pack(b, content []byte) ([]byte, byte) {
	if len(content) < tiny || p.linkIsFaster() {
		return append(b, content...), unpacked
	}
	if len(content) < MaxContent { // the end of a round, or small changes
		return p.try(b, content)
	}
	if p.shunned > 0 {
		p.shunned--
		return append(b, content...), unpacked
	}
	b, packing := p.try(b, content)
	if p.vain++; packing == packed {
		p.vain = 0
	}
	p.shunned = min(p.vain/2, maxShunned)
	return b, packing
}

// try packs content if a sample of it shrinks, and all of it does.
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

// measured takes the time of one packing into the mean, which follows the last ten or so.
func (p *packer) measured(n int, took time.Duration) {
	rate := float64(n) / max(took.Seconds(), 1e-9)
	if p.rate == 0 {
		p.rate = rate
		return
	}
	p.rate += (rate - p.rate) / 10
}

// shrinks packs a sample.
func (p *packer) shrinks(content []byte) bool {
	if len(content) <= pieces*pieceSize {
		return true // as cheap as a sample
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
