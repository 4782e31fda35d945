package memory

import (
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/sysv"
)

// meetSegments discovers the System V segments, whether or not they are attached.
func (r *round) meetSegments() error {
	m := r.memory
	if m.ipc == nil {
		return nil
	}
	all, err := m.ipc.List()
	if err != nil {
		return err
	}
	for _, s := range all {
		// A segment that was never attached is empty, and with kernel.shm_rmid_forced our attaching and detaching would destroy
		// it.
		if s.Size < m.segments.From || s.Attached == 0 && !r.frozen {
			continue
		}
		o, err := r.meetSegment(s.Segment)
		if err != nil {
			return err
		}
		if o != nil {
			o.attachments.note(s.Attached, r.began.Sec)
		}
	}
	for key, o := range m.objects {
		if key.systemV && m.shared[o.id] == o && o.seen != m.scans { // removed
			r.leave(key, o)
		}
	}
	return nil
}

// meetSegment adds a segment to this scan. It returns nil if the segment is gone or counts as pages of the processes that map
// it.
func (r *round) meetSegment(s pager.Segment) (*object, error) {
	key := objectKey{inode: uint64(s.ID), systemV: true}
	o := r.memory.objects[key]
	if o == nil || o.id != s.Space() { // a removed segment loses its key but lives on while attached
		fresh, err := openSegment(r.memory.ipc, s)
		if fresh == nil || err != nil {
			return nil, err
		}
		if o != nil {
			r.leave(key, o)
		}
		o = fresh
		r.addShared(key, o)
	}
	r.see(o)
	return o, nil
}

// openSegment opens a segment. It returns nil if the segment is gone or has huge pages.
func openSegment(in *sysv.Namespace, s pager.Segment) (*object, error) {
	f, err := in.File(s.ID)
	if err != nil {
		return nil, ignoreNotExist(err)
	}
	defer f.Close()
	var on unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &on); err != nil || on.Type != unix.TMPFS_MAGIC {
		return nil, err
	}
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return &object{fd: fd, id: s.Space(), page: pager.PageSize, anonymous: true}, nil
}

// attachments detects whether a process may have attached a segment, written to it and detached it between two scans.
type attachments struct {
	last, looked int64 // in seconds: the last attach, and the start of the scan that saw it
	since        bool  // it may have been attached between the last two scans
}

func (a *attachments) note(last, now int64) {
	*a = attachments{last: last, looked: now, since: last != a.last || last >= a.looked}
}
