package memory

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/cgroup"
	"github.com/drover-mesh/drover/agent/pager"
)

// Scan looks through the pod's memory. The first time it finds everything. What processes do meanwhile is no error: what is new
// or was written behind its back is found the next time. When it fails, the next one gives all spaces as ended, and finds
// everything anew.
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

// round is one scan under way.
type round struct {
	memory  *Memory
	began   unix.Timespec // before processes are listed: who is not, and writes to a segment, has attached it since
	found   pager.Scan
	spaces  []*space // in the order in which they are looked at
	frozen  bool
	maps    mapsReader
	alive   map[pager.Space]bool
	covered map[*object][]span // offsets for which a space stands already
	apart   []*object          // those that were met and have spaces of their own
	quiet   map[string]bool    // containers in which no process or thread was born since the last scan
	unsure  bool               // a disk may go on writing to what was looked at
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
		if err := r.look(s); err != nil {
			return err
		}
	}
	r.memory.noteSeen()
	if r.memory.looked != nil {
		r.memory.looked()
	}
	r.askSharers(ctx)
	if err := r.settleDirect(ctx); err != nil {
		return err
	}
	for _, o := range r.apart {
		if err := r.lookApart(o); err != nil {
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
		if s != nil && s.over() { // by exec, or another process has the number now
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

// enter makes a new space one of the pod's, in place of one whose number it has inherited.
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

// look finds the pages of a space, and what became of them since the last scan.
func (r *round) look(s *space) error {
	mappings, err := r.maps.read(s.maps)
	if gone(err) || err == nil && len(mappings) == 0 {
		return nil // ended just now: it is not alive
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
		apart := r.isApart(at)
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
			r.alive[s.id] = false // ended while we looked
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

// shared looks at a mapping of something shared, and makes the space stand for as much of it as none does yet.
func (r *round) shared(s *space, at mapping, visit func(span, state)) error {
	o := r.memory.objects[at.object]
	if o == nil {
		var err error
		if o, err = openObject(s.pid, at); err != nil {
			return nil // unmapped just now, or the process has ended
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

// forgetRested ends the spaces of objects that nobody has had since Rest.
func (r *round) forgetRested() {
	for id := range r.memory.rested {
		r.found.Ended = append(r.found.Ended, id)
	}
	clear(r.memory.rested)
}

// leave forgets an object that nobody has any more.
func (r *round) leave(key objectKey, o *object) {
	o.close()
	delete(r.memory.objects, key)
	if r.memory.shared[o.id] == o {
		delete(r.memory.shared, o.id)
		r.found.Ended = append(r.found.Ended, o.id)
	}
}

// end forgets a space.
func (r *round) end(s *space) {
	if err := s.release(); err != nil {
		r.memory.log.Debug("ending the write tracking of a process that is gone", "space", s.id, "error", err)
	}
	s.close()
	delete(r.memory.spaces, s.id)
	r.found.Ended = append(r.found.Ended, s.id)
}

// view is what is seen of a space in one scan.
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
