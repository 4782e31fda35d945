package send_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
)

// target is a model of the store that receives a stream.
type target struct {
	slots   map[pager.Slot][]byte
	absent  map[pager.Slot]bool
	table   map[pager.Space]map[uint64]pager.Slot
	refs    map[pager.Slot]int
	highest pager.Slot // highest slot ever used
	live    int        // slots in use
	peak    int        // maximum of live
	sums    int
	frames  func() uint64
	hasher  batch.Hasher
}

func newTarget() *target {
	return &target{
		slots: map[pager.Slot][]byte{}, absent: map[pager.Slot]bool{}, table: map[pager.Space]map[uint64]pager.Slot{}, refs: map[pager.Slot]int{},
	}
}

// receive applies a stream on top of the target's current state.
func (m *target) receive(r io.Reader) error {
	d, err := batch.NewDecoder(r, 1<<20)
	if err != nil {
		return err
	}
	defer d.Close()
	if m.hasher, err = d.Hasher(); err != nil {
		return err
	}
	m.frames = d.Frames
	for {
		op, err := d.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = m.do(op)
		}
		if err != nil {
			return err
		}
	}
}

func (m *target) do(op batch.Op) error {
	switch op.Kind {
	case batch.SumIs:
		m.sums++
		if sum := m.sum(); sum != op.Sum {
			return fmt.Errorf("the table adds up to %v, not to %v", sum, op.Sum)
		}
		return nil
	case batch.Ended:
		for n := range m.table[op.Run.Space] {
			m.set(op.Run.Space, n, nil)
		}
		delete(m.table, op.Run.Space)
		return nil
	}
	for i := range op.Run.Pages {
		x, n := op.Slot+pager.Slot(i), op.Run.Start/pager.PageSize+uint64(i)
		switch op.Kind {
		case batch.Pages:
			m.slots[x] = bytes.Clone(op.Content[i*pager.PageSize:][:pager.PageSize])
			delete(m.absent, x)
		case batch.Delta:
			page := make([]byte, pager.PageSize)
			copy(page, m.slots[op.Base]) // the zero slot has no content
			if err := batch.Apply(page, op.Content); err != nil {
				return err
			}
			m.slots[x] = page
		case batch.Absent:
			m.absent[x] = true
		case batch.Refs:
			if m.slots[x] == nil {
				return fmt.Errorf("a reference to slot %d, which has no content", x)
			}
		case batch.Zeros:
			x = pager.Zero
		case batch.Freed:
			if _, there := m.table[op.Run.Space][n]; !there {
				return fmt.Errorf("page %x of %s is freed, and isn't there", n, op.Run.Space)
			}
			m.set(op.Run.Space, n, nil)
			continue
		default:
			return fmt.Errorf("unexpected operation %d", op.Kind)
		}
		m.set(op.Run.Space, n, &x)
	}
	return nil
}

// set gives a page a slot, or none.
func (m *target) set(s pager.Space, n uint64, x *pager.Slot) {
	if m.table[s] == nil {
		m.table[s] = map[uint64]pager.Slot{}
	}
	if x != nil && *x != pager.Zero {
		if m.refs[*x]++; m.refs[*x] == 1 {
			m.live++
		}
		m.highest = max(m.highest, *x)
	}
	if old, there := m.table[s][n]; there && old != pager.Zero {
		if m.refs[old]--; m.refs[old] == 0 {
			m.live--
		}
	}
	m.peak = max(m.peak, m.live)
	delete(m.table[s], n)
	if x != nil {
		m.table[s][n] = *x
	}
}

func (m *target) sum() (sum batch.Sum) {
	for s, of := range m.table {
		key := m.hasher.Space(s)
		for n, x := range of {
			h := m.hasher.Zero()
			switch {
			case m.absent[x]:
				h = batch.Missing()
			case x != pager.Zero:
				h = m.hasher.Page(m.slots[x])
			}
			sum.Add(m.hasher, key, n*pager.PageSize, h)
		}
	}
	return sum
}

// image reassembles an image.
func (m *target) image(r io.Reader) (content []byte, after uint64, size int64, digest []byte, err error) {
	d, err := batch.NewDecoder(r, 1<<20)
	if err != nil {
		return nil, 0, 0, nil, err
	}
	defer d.Close()
	for {
		op, err := d.Next()
		if errors.Is(err, io.EOF) {
			return content, after, size, digest, nil
		}
		if err != nil {
			return nil, 0, 0, nil, err
		}
		switch op.Kind {
		case batch.After:
			after = op.N
		case batch.Data:
			content = append(content, op.Content...)
		case batch.Same:
			for i := range op.N {
				page := m.slots[op.Slot+pager.Slot(i)]
				if op.Slot == pager.Zero {
					page = make([]byte, pager.PageSize)
				}
				content = append(content, page...)
			}
		case batch.End:
			size, digest = int64(op.N), bytes.Clone(op.Content)
		}
	}
}
