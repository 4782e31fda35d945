package memory

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/cgroup"
	"github.com/drover-mesh/drover/agent/pager"
)

// Scan returns the changes in the pod's memory since the previous scan; the first scan reports everything. The processes may
// keep running, and the next scan finds what they change meanwhile. After a failed scan, the next one reports all spaces as
// ended and all pages as written.
func (m *Memory) Scan(ctx context.Context) (pager.Scan, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.spaces == nil {
		return pager.Scan{}, ErrClosed
	}
	m.scans++
	r := round{
		memory: m, alive: make(map[pager.Space]bool), covered: make(map[*object][]span), quiet: make(map[string]bool), found: pager.Scan{Ended: m.lost},
	}
	if err := r.scan(ctx); err != nil {
		for _, s := range m.spaces {
			r.end(s)
		}
		for key, o := range m.objects {
			r.leave(key, o)
		}
		r.forgetRested()
		m.lost = r.found.Ended
		return pager.Scan{}, fmt.Errorf("scanning the pod's memory: %w", err)
	}
	m.lost = nil
	m.present = r.found.Present
	return r.found, nil
}

// round is a scan in progress.
type round struct {
	memory  *Memory
	began   unix.Timespec // taken before processes are listed, so an unlisted process that writes to a segment attached it later
	found   pager.Scan
	spaces  []*space // in scan order
	frozen  bool
	maps    mapsReader
	alive   map[pager.Space]bool
	covered map[*object][]span // the offsets of each object that a space already reports
	apart   []*object          // the objects found that have their own spaces
	quiet   map[string]bool    // containers without a new process or thread since the last scan
	unsure  bool               // direct I/O may still be writing to scanned pages
}

func (r *round) scan(ctx context.Context) error {
	if err := unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &r.began); err != nil {
		return err
	}
	r.chooseFollowed()
	for _, c := range r.memory.containers {
		if err := r.list(c); err != nil {
			return err
		}
	}
	r.track()
	if err := r.meetFiles(); err != nil {
		return fmt.Errorf("looking for files in memory: %w", err)
	}
	if err := r.meetSegments(); err != nil {
		return err
	}
	for _, s := range r.spaces {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := r.scanSpace(s); err != nil {
			return err
		}
	}
	r.memory.noteSeen()
	if r.memory.looked != nil {
		r.memory.looked()
	}
	r.askSharers(ctx)
	if err := r.awaitDirectIO(ctx); err != nil {
		return err
	}
	for _, o := range r.apart {
		if err := r.scanShared(o); err != nil {
			return err
		}
	}
	for id, s := range r.memory.spaces {
		if !r.alive[id] {
			r.end(s)
		}
	}
	for key, o := range r.memory.objects {
		if o.seen != r.memory.scans {
			r.leave(key, o)
		}
	}
	r.forgetRested()
	slices.SortFunc(r.found.Ended, compare)
	r.found.Ended = slices.Compact(r.found.Ended)
	r.found.Exact = r.found.Guessed == 0
	return nil
}

// list finds the processes of a container, and opens the spaces of those that are new.
func (r *round) list(c Container) error {
	pids, err := cgroup.AllProcesses(c.Cgroup)
	if err != nil {
		return err
	}
	known := make(map[int]*space)
	for id, s := range r.memory.spaces {
		if id.Container == c.Name {
			known[s.pid] = s
		}
	}
	for _, pid := range pids {
		s := known[pid]
		if s != nil && s.over() { // it has called exec, or the pid was reused
			r.end(s)
			s = nil
		}
		if s == nil {
			if s, err = openSpace(c.Name, pid); err != nil {
				return err
			}
			if s == nil {
				continue
			}
			if !r.enter(s) {
				s.close()
				return fmt.Errorf("two processes are %v: PID namespaces within a container can't be moved", s.id)
			}
		}
		r.spaces = append(r.spaces, s)
	}
	return nil
}

// enter adds a new space and ends an exited one with the same pid. It returns false if that one is still alive.
func (r *round) enter(s *space) bool {
	if former := r.memory.spaces[s.id]; former != nil {
		if !former.over() {
			return false
		}
		r.end(former)
	}
	r.memory.spaces[s.id] = s
	s.present = r.memory.rested[s.id]
	delete(r.memory.rested, s.id)
	return true
}

// scanSpace finds the pages of a space and their changes since the last scan.
func (r *round) scanSpace(s *space) error {
	mappings, err := r.maps.read(s.maps)
	if gone(err) || err == nil && len(mappings) == 0 {
		return nil // the process has just exited
	}
	if err != nil {
		return err
	}
	r.alive[s.id] = true
	if err := s.tracker.begin(r.frozen); err != nil {
		return err
	}
	s.shared = s.shared[:0]
	v := view{present: make([]span, 0, len(s.present)+len(s.present)/64)}
	if err := r.meetOpen(s); err != nil && !gone(err) {
		return fmt.Errorf("looking for shared memory that %v has open: %w", s.id, err)
	}
	for _, at := range mappings {
		apart := r.hasOwnSpace(at)
		if apart {
			err = r.meet(at.object, fmt.Sprintf("/proc/%d/map_files/%x-%x", s.pid, at.start, at.end))
		}
		if apart && err == nil && !at.private {
			r.follow(s, at)
		}
		switch {
		case err != nil:
		case at.private:
			err = s.tracker.pages(r.memory.walker, s.pagemap, at, v.see)
		case !apart:
			err = r.shared(s, at, v.see)
		}
		if gone(err) {
			r.alive[s.id] = false // the process exited during the scan
			return nil
		}
		if err != nil {
			return fmt.Errorf("looking at %v, %x-%x: %w", s.id, at.start, at.end, err)
		}
	}
	s.keepEntry(mappings)
	appeared := minus(v.present, s.present)
	written := either(either(v.written, v.unknown), appeared)
	if len(s.again) > 0 {
		written = either(written, both(s.again, v.present))
	}
	s.given, s.again = written, nil
	r.found.Written = runs(r.found.Written, s.id, written)
	r.found.Freed = runs(r.found.Freed, s.id, minus(s.present, v.present))
	r.found.Present += count(v.present)
	r.found.Guessed += count(v.unknown)
	s.present = v.present
	return nil
}

// shared scans a shared mapping. The space reports the parts of the object that no other mapping has reported yet.
func (r *round) shared(s *space, at mapping, visit func(span, state)) error {
	o := r.memory.objects[at.object]
	if o == nil {
		var err error
		if o, err = openObject(s.pid, at); err != nil {
			return nil // just unmapped, or the process has exited
		}
		r.memory.objects[at.object] = o
	}
	o.seen = r.memory.scans
	if o.fd < 0 {
		return nil
	}
	all := []span{{at.offset, at.offset + at.end - at.start}}
	for _, part := range minus(all, r.covered[o]) {
		seg := segment{span: span{at.start + part.start - at.offset, at.start + part.end - at.offset}, offset: part.start, object: o}
		s.shared = append(s.shared, seg)
		err := o.pages(part.start, part.end, func(from, to uint64) {
			visit(span{seg.start + from - part.start, seg.start + to - part.start}, unknown)
		})
		if err != nil {
			return err
		}
	}
	r.covered[o] = either(r.covered[o], all)
	return nil
}

// forgetRested ends the spaces from before Rest that this scan did not find.
func (r *round) forgetRested() {
	for id := range r.memory.rested {
		r.found.Ended = append(r.found.Ended, id)
	}
	clear(r.memory.rested)
}

// leave drops an object that the pod no longer has.
func (r *round) leave(key objectKey, o *object) {
	o.close()
	delete(r.memory.objects, key)
	if r.memory.shared[o.id] == o {
		delete(r.memory.shared, o.id)
		r.found.Ended = append(r.found.Ended, o.id)
	}
}

// end drops a space and reports it as ended.
func (r *round) end(s *space) {
	if err := s.release(); err != nil {
		r.memory.log.Debug("ending the write tracking of a process that is gone", "space", s.id, "error", err)
	}
	s.close()
	delete(r.memory.spaces, s.id)
	r.found.Ended = append(r.found.Ended, s.id)
}

// view collects the pages of a space during one scan.
type view struct{ present, written, unknown []span }

func (v *view) see(s span, is state) {
	v.present = add(v.present, s)
	switch is {
	case written:
		v.written = add(v.written, s)
	case unknown:
		v.unknown = add(v.unknown, s)
	case clean:
	}
}

func compare(a, b pager.Space) int {
	return cmp.Or(cmp.Compare(a.Container, b.Container), cmp.Compare(a.Pid, b.Pid))
}
