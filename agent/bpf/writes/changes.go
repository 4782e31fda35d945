package writes

import (
	"iter"
	"maps"
	"math"
	"math/bits"
	"slices"
)

const (
	// block is how exactly writes are noted, in bytes.
	block = 4096
	// maxNotes bounds what is kept of one time: some 10 MiB, for 64 GiB that are written all over.
	maxNotes = 1 << 18
	// givesData is the bit of a command of ioctl(2) that has something to say: _IOC_WRITE of asm-generic/ioctl.h.
	givesData = 1 << 30
)

// Changes are those of the files of a file system during some time. Of the zero Changes nothing is known: all may have changed.
type Changes struct {
	files map[uint64]*file // by inode
	notes int
}

// file is what has changed of one.
type file struct {
	written map[int64]uint64 // a bit for each of 64 blocks
	rest    int64            // from where on all may have
}

// Inodes are those of the files that may have changed, if that is known.
func (c Changes) Inodes() (_ iter.Seq[uint64], known bool) { return maps.Keys(c.files), c.files != nil }

// Of tells what of a file may have changed: these ranges of whole blocks, in order, each from one offset up to another; and all from rest on.
func (c Changes) Of(inode uint64) (ranges [][2]int64, rest int64) {
	f := c.files[inode]
	switch {
	case c.files == nil:
		return nil, 0
	case f == nil:
		return nil, math.MaxInt64
	}
	for _, word := range slices.Sorted(maps.Keys(f.written)) {
		for set := f.written[word]; set != 0; set &= set - 1 {
			at := (word*64 + int64(bits.TrailingZeros64(set))) * block
			if n := len(ranges); n > 0 && ranges[n-1][1] == at {
				ranges[n-1][1] += block
			} else {
				ranges = append(ranges, [2]int64{at, at + block})
			}
		}
	}
	return ranges, f.rest
}

func (c *Changes) add(e event) {
	switch {
	case c.files == nil:
	case c.notes > maxNotes, e.operation == ioctl && e.value&givesData != 0: // which may name any other file
		*c = Changes{}
	case e.operation == ioctl:
	case e.operation == writeIter && e.value >= 0:
		f := c.file(e.inode)
		before := len(f.written)
		for n := (e.end - e.value) / block; n*block < e.end; n++ {
			f.written[n/64] |= 1 << uint64(n%64)
		}
		c.notes += len(f.written) - before
	case e.operation == fallocate:
		f := c.file(e.inode)
		f.rest = min(f.rest, e.value)
	default:
		c.file(e.inode).rest = 0
	}
}

func (c *Changes) file(inode uint64) *file {
	const weight = 8 // in notes
	f := c.files[inode]
	if f == nil {
		f = &file{written: map[int64]uint64{}, rest: math.MaxInt64}
		c.files[inode] = f
		c.notes += weight
	}
	return f
}

// lasts says that the file may go on changing, of which nothing tells: by stores, or by a write that was only begun.
func (e event) lasts() bool {
	const queued = -529 // EIOCBQUEUED of include/linux/errno.h
	return e.operation == pageMkwrite || e.operation == writeIter && e.value == queued
}
