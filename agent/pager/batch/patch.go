package batch

import (
	"encoding/binary"
	"errors"
	"math/bits"

	"github.com/drover-mesh/drover/agent/pager"
)

// errPatch means that a patch is invalid.
var errPatch = errors.New("patch reaches beyond its page")

// minGap is the number of equal bytes that ends a run of changed bytes. Skipping a shorter gap saves nothing.
const minGap = 4

// AppendPatch appends to b a patch that turns base into page, both of pager.PageSize bytes. The patch is at most a few bytes
// larger than a page.
//
// A patch is a sequence of (bytes to skip, bytes to change, the new bytes) up to the last changed byte, with both counts as
// uvarints. This is like QEMU's XBZRLE (docs/devel/migration in QEMU's sources). It stores the new bytes rather than their XOR
// with the old ones, because they compress better.
func AppendPatch(b, base, page []byte) []byte {
	base, page = base[:pager.PageSize], page[:pager.PageSize]
	done := 0
	for {
		from := done + equal(base[done:], page[done:])
		if from == pager.PageSize {
			return b
		}
		to := from + 1
		for gap := 0; to+gap < pager.PageSize && gap < minGap; {
			if base[to+gap] == page[to+gap] {
				gap++
			} else {
				to, gap = to+gap+1, 0
			}
		}
		b = appendChange(b, done, from, page[from:to])
		done = to
	}
}

// AppendBlocks is like AppendPatch when only the hash of the base is known. The patch holds the blocks whose hashes differ, and
// is empty if none do.
func AppendBlocks(b []byte, base, hash Hash, page []byte) []byte {
	done := 0
	for i := 0; i < blocks; i++ {
		from := i * blockSize
		for i < blocks && base.block(i) != hash.block(i) {
			i++
		}
		if to := i * blockSize; to > from {
			b = appendChange(b, done, from, page[from:to])
			done = to
		}
	}
	return b
}

// appendChange appends the changed bytes at offset from. done is the offset where the previous change ended.
func appendChange(b []byte, done, from int, changed []byte) []byte {
	b = binary.AppendUvarint(b, uint64(from-done))
	b = binary.AppendUvarint(b, uint64(len(changed)))
	return append(b, changed...)
}

// equal returns the length of the common prefix of a and b, which have the same length.
func equal(a, b []byte) int {
	n := 0
	for ; n+8 <= len(a); n += 8 {
		if x := binary.LittleEndian.Uint64(a[n:]) ^ binary.LittleEndian.Uint64(b[n:]); x != 0 {
			return n + bits.TrailingZeros64(x)/8
		}
	}
	for n < len(a) && a[n] == b[n] {
		n++
	}
	return n
}

// Apply applies a patch to page, which has pager.PageSize bytes, and never writes outside it. An invalid patch leaves page
// undefined. Patches from a [Decoder] are always valid.
func Apply(page, patch []byte) error {
	return walkPatch(patch, func(at int, changed []byte) { copy(page[at:pager.PageSize], changed) })
}

// walkPatch calls each for every run of changed bytes, after checking that the run lies within a page.
func walkPatch(patch []byte, each func(at int, changed []byte)) error {
	at := 0
	for len(patch) > 0 {
		skip, n := binary.Uvarint(patch)
		if n <= 0 || skip > pager.PageSize {
			return errPatch
		}
		patch = patch[n:]
		size, n := binary.Uvarint(patch)
		if n <= 0 || size > pager.PageSize || size > uint64(len(patch)-n) {
			return errPatch
		}
		patch = patch[n:]
		at += int(skip)
		if at+int(size) > pager.PageSize {
			return errPatch
		}
		each(at, patch[:size])
		at, patch = at+int(size), patch[size:]
	}
	return nil
}
