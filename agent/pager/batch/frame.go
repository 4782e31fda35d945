package batch

import (
	"encoding/binary"
	"fmt"

	"github.com/zeebo/xxh3"
)

const (
	magic        = "drvpage"
	version      = 2
	preambleSize = 16
	headerSize   = 24
	digestSize   = 32 // of SHA-256
)

// header is the header of a frame.
type header struct {
	content int // uncompressed bytes of content
	stored  int // bytes of content as stored in the frame
	ops     int // bytes of the operations
	packing byte
}

// seal writes the header and checksum into the space reserved at the start of frame.
func (h header) seal(frame []byte, number uint64) {
	binary.LittleEndian.PutUint32(frame[8:], uint32(h.content))
	binary.LittleEndian.PutUint32(frame[12:], uint32(h.stored))
	binary.LittleEndian.PutUint32(frame[16:], uint32(h.ops))
	frame[20], frame[21], frame[22], frame[23] = h.packing, 0, 0, 0
	binary.LittleEndian.PutUint64(frame, xxh3.HashSeed(frame[8:], number))
}

// openHeader parses a header and checks its limits.
func openHeader(b []byte) (header, error) {
	content, stored, ops := binary.LittleEndian.Uint32(b[8:]), binary.LittleEndian.Uint32(b[12:]), binary.LittleEndian.Uint32(b[16:])
	h := header{content: int(content), stored: int(stored), ops: int(ops), packing: b[20]}
	switch {
	case content > MaxContent || stored > content || ops > MaxOps:
		return h, fmt.Errorf("%w: a frame of %d bytes of content in %d, and %d of operations", ErrCorrupt, content, stored, ops)
	case h.packing > packed || (h.packing == unpacked && stored != content) || b[21]|b[22]|b[23] != 0:
		return h, fmt.Errorf("%w: a frame packed in a way that is unknown", ErrCorrupt)
	}
	return h, nil
}

func appendPreamble(b []byte, seed uint64) []byte {
	b = append(append(b, magic...), version)
	return binary.LittleEndian.AppendUint64(b, seed)
}

func openPreamble(b []byte) (seed uint64, err error) {
	if string(b[:len(magic)]) != magic {
		return 0, fmt.Errorf("%w: it begins with %q", ErrCorrupt, b[:len(magic)])
	}
	if v := b[len(magic)]; v != version {
		return 0, fmt.Errorf("stream of memory pages of version %d: this agent reads %d; both ends need the same release", v, version)
	}
	return binary.LittleEndian.Uint64(b[len(magic)+1:]), nil
}
