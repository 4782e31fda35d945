package writes

import (
	"iter"
	"maps"
	"math"
	"math/bits"
	"slices"
)

const (
	// block is the granularity of tracking, in bytes.
	block = 4096
	// maxNotes limits the records of one interval. They take about 10 MiB and cover 64 GiB of written data.
	maxNotes = 1 << 18
	// givesData is set in an ioctl(2) command that passes data to the kernel: _IOC_WRITE in asm-generic/ioctl.h.
	givesData = 1 << 30
)

// Changes holds the changes to a file system's files during an interval. The zero value means that anything may have changed.
type Changes struct {
	files map[uint64]*file // by inode
	notes int
}

// file holds the changes to one file.
type file struct {
	written map[int64]uint64 // one bit per block, 64 blocks per word
	rest    int64            // everything from this offset on may have changed
}

// Inodes returns the inodes of the files that may have changed, if they are known.
func (c Changes) Inodes() (_ iter.Seq[uint64], known bool) { return maps.Keys(c.files), c.files != nil }

// Of returns the parts of a file that may have changed: sorted [start, end) byte ranges of whole blocks, and everything from
// offset rest on.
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
	case c.notes > maxNotes, e.operation == ioctl && e.value&givesData != 0: // its argument may refer to any other file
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

// lasts reports whether the file may keep changing without further events, through a writable mapping or an asynchronous write.
func (e event) lasts() bool {
	const queued = -529 // EIOCBQUEUED of include/linux/errno.h
	return e.operation == pageMkwrite || e.operation == writeIter && e.value == queued
}
