package volumes

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// base returns the receiver's content for a regular file, if it can be updated in place. It can't if the receiver's file has
// hard links whose names now belong to other files.
func (p *packer) base(name string, r record) (had content, ok bool) {
	old, was := p.since.files[name]
	if had, ok = p.has.files[name]; !ok || !was || old.kind() != unix.S_IFREG {
		return content{}, false
	}
	if !old.linked() {
		return had, true
	}
	if p.links == nil {
		p.links = p.since.groups()
	}
	if slices.ContainsFunc(p.links[old.ino], func(other string) bool {
		now, is := p.now.files[other]
		return is && now.ino != r.ino
	}) {
		return content{}, false
	}
	return had, true
}

// shipContent writes the parts of a regular file that the receiver lacks, up to the size that the file had when it was opened.
func (p *packer) shipContent(e *entry, r record) error {
	f, err := p.openFile(e.path, r)
	if err != nil {
		return err
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return err
	}
	e.size = st.Size
	had, keep := p.base(e.path, r)
	old, now := p.since.files[e.path], had
	if had.size != e.size || old.linked() { // hard links share their sums, so make a copy
		now = had.resized(e.size)
	}
	now.entry = p.has.key.sum(e.encode(nil))
	now.alone = !r.linked() && !old.linked()
	now.followed = r.born != 0 && time.Since(time.Unix(0, r.born)) > tick // an open file's inode number can't be reused
	e.keep = keep
	p.due = e
	if !keep || now.entry != had.entry || p.hints.KeepInodes { // the sum does not cover the inode number
		if err := p.begin(); err != nil {
			return err
		}
	}
	// Even if f changes meanwhile, now describes what the receiver has.
	if keep && p.knowsWritten(e.path, old, r) {
		err = p.shipWritten(f, &now, r.ino)
	} else {
		err = p.shipBlocks(f, &now, 0)
	}
	p.has.files[e.path] = now
	p.chunks.add(e.path)
	p.due = nil
	if r.linked() {
		p.kept[e.path] = keep
	}
	return err
}

// begin writes the entry of the file that is being shipped, once.
func (p *packer) begin() error {
	e := p.due
	if p.due = nil; e == nil {
		return nil
	}
	return p.entry(e)
}

// content writes a content frame of the current file, preceded by the file's entry if that is still due.
func (p *packer) content(kind byte, payload ...[]byte) error {
	if err := p.begin(); err != nil {
		return err
	}
	return p.out.frame(kind, payload...)
}

// knowsWritten reports whether the hints cover every difference between a file and the receiver's copy.
func (p *packer) knowsWritten(name string, old, r record) bool {
	mapped := p.hints.Force != nil && p.hints.Force(name)
	return p.hints.Written != nil && !mapped && p.has.files[name].followed && r.is(old) && !old.linked() && !r.linked()
}

// shipWritten compares only those blocks of a file that were written since the receiver got it.
func (p *packer) shipWritten(f *os.File, has *content, inode uint64) error {
	ranges, rest := p.hints.Written(inode)
	rest = max(0, rest/blockSize*blockSize)
	for _, r := range ranges {
		if _, err := p.shipRange(f, has, r[0], min(r[1], rest)); err != nil {
			return err
		}
	}
	return p.shipBlocks(f, has, rest)
}

// shipBlocks compares the rest of a file, starting at the block boundary from.
func (p *packer) shipBlocks(f *os.File, has *content, from int64) error {
	for at := from; at < has.size; {
		data, end, err := nextData(f, at)
		if err != nil {
			return err
		}
		data = min(data/blockSize*blockSize, has.size)
		if err := p.shipHole(has, at, data); err != nil {
			return err
		}
		if at, err = p.shipRange(f, has, data, min(end, has.size)); err != nil {
			return err
		}
	}
	return nil
}

// shipHole writes hole frames for the blocks in a range that are not holes at the receiver yet.
func (p *packer) shipHole(has *content, from, to int64) error {
	i, _ := has.find(from / chunkSize)
	for ; i < len(has.pieces) && has.pieces[i].index*chunkSize < to; i++ {
		sums, start := has.pieces[i].sums, has.pieces[i].index*chunkSize
		for at := max(from-start, 0) / blockSize; at < int64(len(sums)) && start+at*blockSize < to; at++ {
			begin := at
			for ; at < int64(len(sums)) && start+at*blockSize < to && sums[at] != hole; at++ {
				sums[at] = hole
			}
			if at == begin {
				continue
			}
			offset := start + begin*blockSize
			var where [16]byte
			binary.LittleEndian.PutUint64(where[:], uint64(offset))
			binary.LittleEndian.PutUint64(where[8:], uint64(min(start+at*blockSize, to)-offset))
			if err := p.content(frameHole, where[:]); err != nil {
				return err
			}
		}
	}
	return nil
}

// shipRange compares the blocks from offset from through the block that contains to. It returns the offset reached, or the
// file's recorded size if the file was truncated meanwhile.
func (p *packer) shipRange(f *os.File, has *content, from, to int64) (int64, error) {
	if p.chunk == nil {
		p.chunk = make([]byte, chunkSize)
	}
	to = min((to+blockSize-1)/blockSize*blockSize, has.size)
	for from < to {
		if p.ctx.Err() != nil {
			return from, context.Cause(p.ctx)
		}
		n, err := f.ReadAt(p.chunk[:min(chunkSize-from%chunkSize, to-from)], from)
		if err != nil && !errors.Is(err, io.EOF) {
			return from, err
		}
		if p.stats.Read += int64(n); n > 0 {
			if err := p.shipChanged(has, from, p.chunk[:n]); err != nil {
				return from, err
			}
		}
		if from += int64(n); err != nil {
			return has.size, nil
		}
	}
	return to, nil
}

// shipChanged writes the blocks of data that the receiver lacks. data is at offset in the file and lies within one piece.
func (p *packer) shipChanged(of *content, offset int64, data []byte) error {
	has, sums := of.piece(offset / chunkSize)[offset%chunkSize/blockSize:], make([]blockSum, 0, chunkBlocks)
	for block := range slices.Chunk(data, blockSize) {
		sums = append(sums, p.has.key.sum(block))
	}
	if offset%chunkSize == 0 && int64(len(data)) == min(chunkSize, of.size-offset) {
		if known, err := p.shipKnown(has, sums, offset, data); known || err != nil {
			return err
		}
	}
	begin := 0 // start of the changed blocks that are not written yet
	flush := func(end int) error {
		if begin == end {
			return nil
		}
		var at [8]byte
		binary.LittleEndian.PutUint64(at[:], uint64(offset)+uint64(begin))
		return p.content(frameChunk, at[:], data[begin:end])
	}
	for at := 0; at < len(data); at += blockSize {
		end := min(at+blockSize, len(data))
		known := &has[at/blockSize]
		if sum := sums[at/blockSize]; sum != *known {
			*known = sum
			continue
		}
		if err := flush(at); err != nil {
			return err
		}
		begin = end
	}
	return flush(len(data))
}
