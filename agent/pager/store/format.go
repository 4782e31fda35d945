package store

import (
	"errors"
	"fmt"
	"unsafe"

	"github.com/zeebo/xxh3"

	"github.com/drover-mesh/drover/agent/pager"
)

// A table file is a header followed by four arrays: space records, extents, entries and names. It is mapped rather than read,
// so a table of any size opens quickly and needs no extra memory.
const (
	magic   = 0x656c626174767264 // "drvtable"
	version = 1
)

type header struct {
	Magic    uint64
	Version  uint32
	Spaces   uint32
	Extents  uint32
	Entries  uint32
	Slots    uint32 // highest slot plus one
	Names    uint32 // bytes
	Absent   uint32 // slots without content when the store was sealed
	_        uint32
	Checksum uint64 // xxh3 of the whole file with this field set to 0
}

// spaceRecord describes a space. Its extents and its entries are each contiguous. Records are sorted by container and pid.
type spaceRecord struct {
	Pid         int64
	Name        uint32 // offset of the container's name in the names
	NameLen     uint32
	FirstExtent uint32
	Extents     uint32
	FirstEntry  uint32
	Entries     uint32
}

// extent is a run of known pages: the slot of its page i is entry First+i.
type extent struct {
	Start uint64
	Pages uint32
	First uint32
}

func (e extent) end() uint64 { return e.Start + uint64(e.Pages)*pager.PageSize }

const (
	headerSize = int(unsafe.Sizeof(header{}))
	spaceSize  = int(unsafe.Sizeof(spaceRecord{}))
	extentSize = int(unsafe.Sizeof(extent{}))
	entrySize  = int(unsafe.Sizeof(pager.Slot(0)))
)

func (h *header) size() int {
	return headerSize + int(h.Spaces)*spaceSize + int(h.Extents)*extentSize + int(h.Entries)*entrySize + int(h.Names)
}

// layout holds the arrays of a table file.
type layout struct {
	header  *header
	spaces  []spaceRecord
	extents []extent
	entries []pager.Slot
	names   []byte
}

// at returns a pointer to the value at offset in a mapping. It is aligned because a mapping starts on a page boundary and the
// arrays are ordered by decreasing alignment.
func at[T any](data []byte, offset int) *T { return (*T)(unsafe.Pointer(&data[offset])) }

func array[T any](data []byte, offset int, n uint32) []T {
	if n == 0 {
		return nil
	}
	return unsafe.Slice(at[T](data, offset), n)
}

// over splits data, whose header must be valid, into its arrays.
func over(data []byte) layout {
	h := at[header](data, 0)
	l, offset := layout{header: h}, headerSize
	l.spaces = array[spaceRecord](data, offset, h.Spaces)
	offset += int(h.Spaces) * spaceSize
	l.extents = array[extent](data, offset, h.Extents)
	offset += int(h.Extents) * extentSize
	l.entries = array[pager.Slot](data, offset, h.Entries)
	offset += int(h.Entries) * entrySize
	l.names = data[offset:]
	return l
}

// parts returns the sections of the file in order.
func (l layout) parts() [][]byte {
	return [][]byte{bytesOf(unsafe.Slice(l.header, 1)), bytesOf(l.spaces), bytesOf(l.extents), bytesOf(l.entries), l.names}
}

func bytesOf[T any](values []T) []byte {
	if len(values) == 0 {
		return nil
	}
	return unsafe.Slice((*byte)(unsafe.Pointer(&values[0])), len(values)*int(unsafe.Sizeof(values[0])))
}

func (l layout) checksum() uint64 {
	head := *l.header
	head.Checksum = 0
	l.header = &head
	h := xxh3.New()
	for _, part := range l.parts() {
		_, _ = h.Write(part)
	}
	return h.Sum64()
}

// parse validates data and splits it into its arrays. The checksum is enough, because the file is written locally and never
// sent.
func parse(data []byte) (layout, error) {
	if len(data) < headerSize {
		return layout{}, fmt.Errorf("it has %d bytes, fewer than its header", len(data))
	}
	h := at[header](data, 0)
	switch {
	case h.Magic != magic:
		return layout{}, errors.New("it is no table of pages")
	case h.Version != version:
		return layout{}, fmt.Errorf("it is of version %d, and this is %d", h.Version, version)
	case h.size() != len(data):
		return layout{}, fmt.Errorf("it has %d bytes instead of %d", len(data), h.size())
	}
	l := over(data)
	if sum := l.checksum(); sum != h.Checksum {
		return layout{}, fmt.Errorf("its checksum is %016x instead of %016x", sum, h.Checksum)
	}
	return l, nil
}

func (l layout) name(s spaceRecord) pager.Space {
	return pager.Space{Container: string(l.names[s.Name : s.Name+s.NameLen]), Pid: int(s.Pid)}
}

func (l layout) extentsOf(s spaceRecord) []extent {
	return l.extents[s.FirstExtent : s.FirstExtent+s.Extents]
}
