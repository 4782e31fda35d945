package store

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/batch"
	"github.com/drover-mesh/drover/agent/pager/sysv"
)

// segment has the pages of a segment of System V memory. No file can take the place of one, so it is made where the pod will look for it. While
// that can't be, a memfd stands in.
type segment struct {
	smallFile
	placed bool // it is the segment itself
}

// PlaceSegments makes the segments that aren't there yet in the pod's IPC namespace, which is at that path and has no process.
func (m *Shared) PlaceSegments(ipc string) error {
	m.places.IPC = ipc
	for of, s := range m.segments {
		if s.placed {
			continue
		}
		f, err := m.place(of)
		if err != nil {
			return err
		}
		if err := moveSparse(f, s.File); err != nil {
			return errors.Join(fmt.Errorf("filling System V segment %d: %w", of.ID, err), f.Close())
		}
		_ = s.Close() // nothing is left in it
		s.File, s.placed = f, true
	}
	return nil
}

// place makes a segment in the pod's namespace, instead of one that an earlier attempt has left.
func (m *Shared) place(of pager.Segment) (f *os.File, err error) {
	if m.ipc == nil {
		if m.ipc, err = sysv.Open(m.places.IPC); err != nil {
			return nil, fmt.Errorf("opening the pod's IPC namespace: %w", err)
		}
	}
	if err := m.ipc.Remove(of.ID); err != nil {
		return nil, err
	}
	return m.ipc.Make(of)
}

// beginSegment makes one, or what stands in: also while another has its key, of whose end the source has yet to tell.
func (m *Shared) beginSegment(of pager.Segment) (sharedFile, error) {
	if of.Size <= 0 {
		return nil, fmt.Errorf("%w: System V segment %d has no size", batch.ErrCorrupt, of.ID)
	}
	if m.places.IPC != "" {
		if f, err := m.place(of); err == nil { // else PlaceSegments tries again, and says why
			m.segments[of] = &segment{smallFile{f}, true}
			return m.segments[of], nil
		}
	}
	fd, err := unix.MemfdCreate("segment", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("making System V segment %d: %w", of.ID, err)
	}
	m.segments[of] = &segment{smallFile: smallFile{os.NewFile(uintptr(fd), "segment")}}
	return m.segments[of], nil
}

// endSegment removes one that the pod has removed.
func (m *Shared) endSegment(of pager.Segment) error {
	s := m.segments[of]
	if s == nil {
		return nil
	}
	delete(m.segments, of)
	if s.placed {
		return errors.Join(s.Close(), m.ipc.Remove(of.ID))
	}
	return s.Close()
}
