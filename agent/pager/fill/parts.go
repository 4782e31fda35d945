package fill

import (
	"iter"

	"github.com/drover-mesh/drover/agent/internal/sys/pagetable"
	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/store"
)

// The kernel takes only whole pages. One of 16 KiB has four parts in the store, which may lie apart there, and arrive one by one.

// parts returns how many of the store's pages make one of the kernel's.
func parts() int { return int(pagetable.PageSize() / pager.PageSize) }

// pageOf returns the start of the kernel's page that contains addr.
func pageOf(addr uint64) uint64 { return addr &^ (pagetable.PageSize() - 1) }

// pending tells which pages a process lacks; see [store.View].
type pending interface {
	Lookup(addr uint64) (pager.Slot, bool)
	Next(addr uint64, limit int) (store.Piece, bool)
}

// partsOf yields the addresses and slots of the pending ones among n parts.
func partsOf(v pending, start uint64, n int) iter.Seq2[uint64, pager.Slot] {
	return func(yield func(uint64, pager.Slot) bool) {
		for addr := start; addr < start+uint64(n)*pager.PageSize; addr += pager.PageSize {
			if slot, known := v.Lookup(addr); known && !yield(addr, slot) {
				return
			}
		}
	}
}

// nextPages is [store.View.Next] for whole pages of n parts. It returns at least one page, and skips those that lack a part.
func nextPages(v pending, addr uint64, limit, n int) (store.Piece, bool) {
	size := uint64(n) * pager.PageSize
	for {
		piece, ok := v.Next(addr, limit)
		if !ok || n == 1 {
			return piece, ok
		}
		start, end := piece.Start&^(size-1), (piece.Start+uint64(piece.Pages)*pager.PageSize)&^(size-1)
		if addr = start + size; arrived(v, start, n) {
			return store.Piece{Start: start, Pages: int((max(end, addr) - start) / pager.PageSize)}, true
		}
	}
}

// arrived reports whether the store has all pending parts of a page.
func arrived(v pending, start uint64, n int) bool {
	for addr := range partsOf(v, start, n) {
		if piece, ok := v.Next(addr, 1); !ok || piece.Start != addr {
			return false
		}
	}
	return true
}

// contents reads adjacent slots; see [store.Sealed].
type contents interface {
	Read(first pager.Slot, into []byte) error
}

// gather reads the pages from start on, which must have arrived. Parts that are not pending read as zeros.
func gather(from contents, v pending, start uint64, into []byte) error {
	for len(into) > 0 {
		n := pager.PageSize
		if piece, ok := v.Next(start, len(into)/pager.PageSize); ok && piece.Start == start {
			n *= piece.Pages
			if err := from.Read(piece.Slot, into[:n]); err != nil {
				return err
			}
		} else {
			clear(into[:n])
		}
		start, into = start+uint64(n), into[n:]
	}
	return nil
}
