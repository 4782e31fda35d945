package batch

import (
	"encoding/binary"
	"math/bits"

	"github.com/zeebo/xxh3"

	"github.com/drover-mesh/drover/agent/pager"
)

// A page is hashed in blocks, so that two hashes show which blocks changed without the old content.
const (
	blocks    = 4
	blockSize = pager.PageSize / blocks
	blockBits = 40
	restBits  = 64
)

// Hash identifies a page's content. It is built from the seeded xxh3-128 of each KiB: 40 bits per KiB, plus 64 bits that
// combine the upper halves of all four. A change to a single KiB is missed with probability 2^-104. A change to another KiB of
// the same page is missed with probability 2^-40; the page is then wrong on the target, which the [Sum] detects. The seed is
// new for each move and unknown to the pod, so collisions cannot be prepared.
type Hash [(blocks*blockBits + restBits) / 8]byte

// block returns the part of the hash that depends only on block i.
func (h *Hash) block(i int) [blockBits / 8]byte { return [blockBits / 8]byte(h[i*blockBits/8:]) }

// Rest returns the part of the hash that depends on the whole page.
func (h *Hash) Rest() uint64 { return binary.LittleEndian.Uint64(h[blocks*blockBits/8:]) }

// Hasher computes the hashes of one move.
type Hasher struct{ seed uint64 }

// NewHasher returns a hasher with the given seed. Both ends must use the same seed, so the stream's preamble carries it.
func NewHasher(seed uint64) Hasher { return Hasher{seed} }

// Seed returns the hasher's seed.
func (h Hasher) Seed() uint64 { return h.seed }

// Page returns the hash of a page of pager.PageSize bytes.
func (h Hasher) Page(content []byte) (page Hash) {
	const odd = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio; any odd number with many set bits works
	rest := uint64(0)
	for i := range blocks {
		sum := xxh3.Hash128Seed(content[i*blockSize:][:blockSize], h.seed)
		binary.LittleEndian.PutUint64(page[i*blockBits/8:], sum.Lo) // the excess bytes are overwritten next
		rest = rest*odd + sum.Hi
	}
	binary.LittleEndian.PutUint64(page[blocks*blockBits/8:], rest)
	return page
}

// Zero returns the hash of a page of zeros.
func (h Hasher) Zero() Hash {
	var zeros [pager.PageSize]byte
	return h.Page(zeros[:])
}

// Missing returns the placeholder hash of an [Absent] page in a [Sum]. It is not replaced when the content arrives.
func Missing() (h Hash) {
	for i := range h {
		h[i] = 0xff
	}
	return h
}

// SpaceKey is the hash of a space, used in the [Sum] entries of its pages. It is computed once per space.
type SpaceKey uint64

// Space returns the key of a space.
func (h Hasher) Space(s pager.Space) SpaceKey {
	b := binary.LittleEndian.AppendUint64(nil, uint64(s.Pid))
	return SpaceKey(xxh3.HashSeed(append(b, s.Container...), h.seed))
}

// Sum is a checksum of a page table: the number of entries, and the sum modulo 2^128 of the xxh3-128 of each entry (space,
// address, page hash). It is independent of order and can be updated incrementally. Zero pages are entries; freed pages are
// not.
type Sum struct {
	Entries uint64
	Hi, Lo  uint64
}

// Add adds an entry.
func (s *Sum) Add(h Hasher, space SpaceKey, address uint64, page Hash) {
	e := h.entry(space, address, page)
	var carry uint64
	s.Lo, carry = bits.Add64(s.Lo, e.Lo, 0)
	s.Hi, _ = bits.Add64(s.Hi, e.Hi, carry)
	s.Entries++
}

// Remove removes an entry that was added.
func (s *Sum) Remove(h Hasher, space SpaceKey, address uint64, page Hash) {
	e := h.entry(space, address, page)
	var borrow uint64
	s.Lo, borrow = bits.Sub64(s.Lo, e.Lo, 0)
	s.Hi, _ = bits.Sub64(s.Hi, e.Hi, borrow)
	s.Entries--
}

func (h Hasher) entry(space SpaceKey, address uint64, page Hash) xxh3.Uint128 {
	var b [16 + len(page)]byte
	binary.LittleEndian.PutUint64(b[0:], uint64(space))
	binary.LittleEndian.PutUint64(b[8:], address)
	copy(b[16:], page[:])
	return xxh3.Hash128Seed(b[:], h.seed)
}
