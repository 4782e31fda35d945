package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A view file is a header, followed by the view's runs and its bitmap.
type viewHeader struct {
	Magic uint64
	Event uint64
	Rec   uint32
	Runs  uint32
}

const (
	viewMagic      = 0x7765697676657264 // "drevview"
	viewHeaderSize = int(unsafe.Sizeof(viewHeader{}))
)

// Fork returns the view for a newly forked child. It has the same pending pages as v, except those of [Sealed.WipeOnFork].
func (v *View) Fork() (*View, error) {
	if v.id == noView {
		return v, nil
	}
	s := v.store
	s.changing.Lock()
	defer s.changing.Unlock()
	child := &View{store: s, id: s.next, rec: v.rec}
	wiped, err := s.wiped()
	if err == nil {
		err = child.save(v, v.runs, 0)
	}
	if err != nil {
		return nil, fmt.Errorf("following a fork: %w", err)
	}
	child.left.Store(v.left.Load())
	child.wipe(wiped)
	if s.refs != nil {
		child.countOwed(s.refs)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next++
	s.views[child.id] = child
	return child, nil
}

// save replaces v's file with one that holds runs and the bitmap of from, which may be v itself. The caller holds changing.
func (v *View) save(from *View, runs []extent, event uint64) error {
	rec := v.record()
	bits := viewHeaderSize + len(runs)*extentSize
	size := bits + max(bitmapSize(int(rec.Entries)), 4)
	path := v.path()
	f, err := os.OpenFile(path+newSuffix, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := reserve(f, int64(size)); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	data, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return errors.Join(fmt.Errorf("mapping %s: %w", f.Name(), err), os.Remove(f.Name()))
	}
	*at[viewHeader](data, 0) = viewHeader{Magic: viewMagic, Event: event, Rec: uint32(v.rec), Runs: uint32(len(runs))}
	copy(array[extent](data, viewHeaderSize, uint32(len(runs))), runs)
	own := &bitmap{words: array[uint32](data, bits, uint32((size-bits)/4))}
	old, base := from.bits()
	for i := range rec.Entries {
		if old.get(rec.FirstEntry + i - base) {
			own.set(i)
		}
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return errors.Join(err, unix.Munmap(data), os.Remove(f.Name()))
	}
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	_ = v.close()
	v.runs, v.event, v.own, v.mapped = array[extent](data, viewHeaderSize, uint32(len(runs))), event, own, data
	return nil
}

func (v *View) path() string { return filepath.Join(v.store.dir, viewPrefix+strconv.Itoa(v.id)) }

// openViews opens the views of the table's spaces and of forked processes.
func (s *Sealed) openViews() error {
	for i, rec := range s.table.spaces {
		s.views[i] = &View{store: s, id: i, rec: i, runs: s.table.extentsOf(rec)}
	}
	s.next = len(s.views)
	names, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	for _, entry := range names {
		digits, isView := strings.CutPrefix(entry.Name(), viewPrefix)
		id, err := strconv.Atoi(digits)
		if !isView || err != nil {
			continue // not a view, or an incomplete one
		}
		v := &View{store: s, id: id}
		if err := v.load(filepath.Join(s.dir, entry.Name())); err != nil {
			return err
		}
		s.views[id] = v
		s.next = max(s.next, id+1)
	}
	for _, v := range s.views {
		v.countLeft()
	}
	return nil
}

func (v *View) load(path string) error {
	data, err := mapFile(path, os.O_RDWR, unix.PROT_READ|unix.PROT_WRITE)
	if err != nil {
		return err
	}
	v.mapped = data
	wrong := fmt.Errorf("%s is no view of this store", path)
	if len(data) < viewHeaderSize {
		return errors.Join(wrong, v.close())
	}
	head := at[viewHeader](data, 0)
	bits := viewHeaderSize + int(head.Runs)*extentSize
	if head.Magic != viewMagic || int(head.Rec) >= len(v.store.table.spaces) {
		return errors.Join(wrong, v.close())
	}
	v.rec = int(head.Rec)
	if len(data) != bits+max(bitmapSize(int(v.record().Entries)), 4) {
		return errors.Join(wrong, v.close())
	}
	v.event, v.runs = head.Event, array[extent](data, viewHeaderSize, head.Runs)
	v.own = &bitmap{words: array[uint32](data, bits, uint32((len(data)-bits)/4))}
	return nil
}

func (v *View) close() error {
	if v.mapped == nil {
		return nil
	}
	data := v.mapped
	v.mapped, v.runs, v.own = nil, nil, nil
	return unix.Munmap(data)
}

// countLeft recounts the pending pages.
func (v *View) countLeft() {
	b, base := v.bits()
	left := 0
	for _, r := range v.runs {
		left += int(r.Pages) - b.countIn(r.First-base, r.First-base+r.Pages)
	}
	v.left.Store(int64(left))
}
