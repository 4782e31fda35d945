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

// segment holds the pages of a System V segment. A file cannot replace a segment, so the segment is created directly in the
// pod's IPC namespace. Until that is possible, the pages go to a memfd.
type segment struct {
	smallFile
	placed bool // the file is the real segment
}

// PlaceSegments creates the remaining segments in the pod's IPC namespace at path ipc, which must have no processes yet.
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
		_ = s.Close() // it is empty now
		s.File, s.placed = f, true
	}
	return nil
}

// place creates a segment in the pod's namespace, replacing any that an earlier attempt left.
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

// beginSegment creates a segment or a temporary memfd for it. The memfd is also used while the key still belongs to a segment
// whose removal the source has not reported yet.
func (m *Shared) beginSegment(of pager.Segment) (sharedFile, error) {
	if of.Size <= 0 {
		return nil, fmt.Errorf("%w: System V segment %d has no size", batch.ErrCorrupt, of.ID)
	}
	if m.places.IPC != "" {
		if f, err := m.place(of); err == nil { // otherwise PlaceSegments retries and reports the error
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

// endSegment removes a segment that the pod has removed.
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
