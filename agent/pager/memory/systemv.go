package memory

import (
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/sysv"
)

// meetSegments looks at the System V segments, whoever is attached to them.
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
		// One that was never attached holds nothing yet, and with kernel.shm_rmid_forced it would end with our look at it.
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

// meetSegment has one looked at; nil if it has gone, or is left to the processes that map it.
func (r *round) meetSegment(s pager.Segment) (*object, error) {
	key := objectKey{inode: uint64(s.ID), systemV: true}
	o := r.memory.objects[key]
	if o == nil || o.id != s.Space() { // it loses its key when it is removed, though it lives on
		fresh, err := openSegment(r.memory.ipc, s)
		if fresh == nil || err != nil {
			return nil, err
		}
		if o != nil {
			r.leave(key, o)
		}
		o = fresh
		r.enterApart(key, o)
	}
	r.see(o)
	return o, nil
}

// openSegment opens one; nil if it has gone, or has huge pages.
func openSegment(in *sysv.Namespace, s pager.Segment) (*object, error) {
	f, err := in.File(s.ID)
	if err != nil {
		return nil, passing(err)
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

// attachments tell whether a process may have attached a segment between two scans, written to it, and detached it again.
type attachments struct {
	last, looked int64 // when it was attached last, and when the scan began that has found that; seconds
	since        bool  // somebody may have, between the last two looks
}

func (a *attachments) note(last, now int64) {
	*a = attachments{last: last, looked: now, since: last != a.last || last >= a.looked}
}
