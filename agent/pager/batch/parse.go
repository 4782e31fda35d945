package batch

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/drover-mesh/drover/agent/pager"
)

var (
	errNumber  = errors.New("a number ends too early or is too large")
	errSpace   = errors.New("a space that has no number")
	errRun     = errors.New("a run of pages that is empty, too long, or ends beyond the last address")
	errSlot    = errors.New("a slot beyond the limit, or the zero slot where there is content")
	errContent = errors.New("more content than the frame has")
)

// op parses the frame's next operation.
func (d *Decoder) op() (Op, error) {
	op := Op{Kind: Kind(d.ops[0])}
	d.ops = d.ops[1:]
	var err error
	switch op.Kind {
	case Pages:
		if err = d.runAndSlots(&op); err == nil {
			op.Content, err = d.take(uint64(op.Run.Pages) * pager.PageSize)
		}
	case Delta:
		err = d.delta(&op)
	case Refs, Absent:
		err = d.runAndSlots(&op)
	case Zeros, Freed:
		op.Run, err = d.run()
	case Ended:
		err = d.ended(&op)
	case After:
		op.N, err = d.uvarint()
	case SumIs:
		err = d.sum(&op)
	case Data:
		if op.N, err = d.uvarint(); err == nil {
			op.Content, err = d.take(op.N)
		}
		op.N = 0
	case Same:
		err = d.same(&op)
	case End:
		if op.N, err = d.uvarint(); err == nil {
			op.Content, err = d.take(digestSize)
		}
		if op.N > 1<<62 {
			err = errNumber
		}
	case define:
		err = d.define()
	default:
		err = errors.New("it is unknown")
	}
	return op, err
}

func (d *Decoder) delta(op *Op) error {
	if err := d.runAndSlots(op); err != nil {
		return err
	}
	if op.Run.Pages != 1 {
		return errRun
	}
	distance, n := binary.Varint(d.ops)
	if n <= 0 {
		return errNumber
	}
	d.ops = d.ops[n:]
	base := uint64(op.Slot) + uint64(distance)
	if base > uint64(d.maxSlot) {
		return errSlot
	}
	op.Base = pager.Slot(base)
	size, err := d.uvarint()
	if err != nil {
		return err
	}
	if op.Content, err = d.take(size); err != nil {
		return err
	}
	return walkPatch(op.Content, func(int, []byte) {})
}

func (d *Decoder) ended(op *Op) error {
	number, err := d.uvarint()
	if err != nil {
		return err
	}
	space, known := d.spaces[uint32(number)]
	if !known || number >= MaxSpaces {
		return errSpace
	}
	op.Run.Space = space
	delete(d.spaces, uint32(number))
	return nil
}

func (d *Decoder) sum(op *Op) (err error) {
	for _, field := range []*uint64{&op.Sum.Entries, &op.Sum.Hi, &op.Sum.Lo} {
		if *field, err = d.uvarint(); err != nil {
			return err
		}
	}
	return nil
}

func (d *Decoder) same(op *Op) error {
	first, err := d.slotStart()
	if err != nil {
		return err
	}
	if op.N, err = d.uvarint(); err != nil {
		return err
	}
	if op.N == 0 || op.N > MaxRun {
		return errRun
	}
	if first > uint64(d.maxSlot) || (first > 0 && first+op.N-1 > uint64(d.maxSlot)) { // a run of zeros uses only slot 0
		return errSlot
	}
	op.Slot, d.last.slot = pager.Slot(first), first+op.N
	return nil
}

func (d *Decoder) define() error {
	var fields [3]uint64
	for i := range fields {
		var err error
		if fields[i], err = d.uvarint(); err != nil {
			return err
		}
	}
	number, pid, size := fields[0], fields[1], fields[2]
	if number >= MaxSpaces || pid >= 1<<32 || size > MaxName || size > uint64(len(d.ops)) {
		return errSpace
	}
	if _, given := d.spaces[uint32(number)]; given {
		return fmt.Errorf("the number %d of a space is given out twice", number)
	}
	d.spaces[uint32(number)] = pager.Space{Container: string(d.ops[:size]), Pid: int(pid)}
	d.ops = d.ops[size:]
	return nil
}

// runAndSlots parses a run and its first slot. All its slots must be nonzero and within the limit.
func (d *Decoder) runAndSlots(op *Op) error {
	var err error
	if op.Run, err = d.run(); err != nil {
		return err
	}
	first, err := d.slotStart()
	if err != nil {
		return err
	}
	pages := uint64(op.Run.Pages)
	if first < 1 || first > uint64(d.maxSlot) || pages-1 > uint64(d.maxSlot)-first {
		return errSlot
	}
	op.Slot, d.last.slot = pager.Slot(first), first+pages
	return nil
}

// slotStart parses the first slot of a run. The caller checks it.
func (d *Decoder) slotStart() (uint64, error) {
	distance, n := binary.Varint(d.ops)
	if n <= 0 {
		return 0, errNumber
	}
	d.ops = d.ops[n:]
	return d.last.slot + uint64(distance), nil
}

func (d *Decoder) run() (pager.Run, error) {
	number, err := d.uvarint()
	if err != nil {
		return pager.Run{}, err
	}
	space, known := d.spaces[uint32(number)]
	if !known || number >= MaxSpaces {
		return pager.Run{}, errSpace
	}
	distance, n := binary.Varint(d.ops)
	if n <= 0 {
		return pager.Run{}, errNumber
	}
	d.ops = d.ops[n:]
	pages, err := d.uvarint()
	if err != nil {
		return pager.Run{}, err
	}
	const all = MaxAddress / pager.PageSize
	first := d.last.page + uint64(distance)
	if pages == 0 || pages > MaxRun || first > all-pages {
		return pager.Run{}, errRun
	}
	d.last.page = first + pages
	return pager.Run{Space: space, Start: first * pager.PageSize, Pages: int(pages)}, nil
}

func (d *Decoder) uvarint() (uint64, error) {
	v, n := binary.Uvarint(d.ops)
	if n <= 0 {
		return 0, errNumber
	}
	d.ops = d.ops[n:]
	return v, nil
}

// take returns the next n bytes of the frame's content.
func (d *Decoder) take(n uint64) ([]byte, error) {
	if n > uint64(len(d.content)) {
		return nil, errContent
	}
	content := d.content[:n:n]
	d.content = d.content[n:]
	return content, nil
}
