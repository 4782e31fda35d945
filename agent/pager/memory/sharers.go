package memory

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/agent/pager"
)

// The kernel notes writes to shared memory for each process, not for the memory. So a scan
//  1. chooses the objects that are worth it, and counts who was born (chooseFollowed),
//  2. notes who maps them (follow),
//  3. asks each of those what it has written (askSharers),
//  4. adds what was taken out of the object itself (writtenTo, and the sentinel).
//
// The answers hold if the same processes map it at the same places as in the scan before, and nobody was born since, nor has attached it. Else all of it is read.
//
// What this can't see is a process that maps the same memory a second time (mremap(2) with an old size of 0, or by /proc/PID/map_files),
// writes there, and unmaps it again, all of it between two scans.

// sharer is a mapping of an object in a process.
type sharer struct {
	space *space
	span
	offset uint64
}

// sharers is what a scan has found of those who could write to an object.
type sharers struct {
	all      []sharer
	watched  bool   // the kernel notes what they write from this scan on
	written  []span // in the object
	complete bool   // written is all since the scan before
}

// leastFollowed is how many pages an object has to have for its sharers to be followed: to read less takes less.
const leastFollowed = 16 << 20 / pager.PageSize

// chooseFollowed says of which objects the sharers are followed. It comes before processes are listed, so that who is not listed and writes
// counts as born since.
func (r *round) chooseFollowed() {
	m := r.memory
	if m.method == nil || m.method.name != WriteProtect || !m.tracked {
		return
	}
	few := len(m.spaces) <= mostProcesses*runtime.GOMAXPROCS(0)
	var followed []*object
	for _, o := range m.objects {
		if o.followed = few && o.anonymous && (o.now.watched || count(o.present) >= leastFollowed && m.hasRoom(o)); o.followed {
			followed = append(followed, o)
		}
	}
	if len(followed) == 0 {
		return
	}
	for _, c := range m.containers {
		var err error
		if r.quiet[c.Name], err = m.bornIn(c); err != nil {
			m.log.Debug("memory that processes share is read whole", "container", c.Name, "error", err)
			for _, o := range followed {
				o.followed = false
			}
			return
		}
	}
}

// mostProcesses is how many a pod may have for each processor: to ask more takes a frozen pod longer than to read all. BenchmarkSharers.
const mostProcesses = 20

// hasRoom tells whether the host has the memory that it takes to follow an object: each process then has an entry for each of its pages, touched
// or not.
func (m *Memory) hasRoom(o *object) bool {
	const entry, part = 8, 8
	pages := o.present[len(o.present)-1].end / pager.PageSize
	return m.spare == nil || int64(pages)*int64(len(m.spaces))*entry <= m.spare()/part
}

// bornIn tells whether nobody was born in a container since it was called last.
func (m *Memory) bornIn(c Container) (quiet bool, err error) {
	b, known := m.births[c.Name]
	if !known {
		if b, err = openBirths(c.Pid); err != nil {
			return false, err
		}
		m.births[c.Name] = b
	}
	before := b.seen
	b.seen, err = b.soFar()
	return known && b.seen == before, err
}

// follow notes that a process maps an object.
func (r *round) follow(s *space, at mapping) {
	if o := r.memory.objects[at.object]; o != nil && o.followed {
		o.now.all = append(o.now.all, sharer{space: s, span: at.span, offset: at.offset})
	}
}

// askSharers finds what has become of the objects that are followed since the scan before, and has the kernel note what will.
func (r *round) askSharers(ctx context.Context) {
	untracked := func(s sharer) bool { _, ok := s.space.tracker.(*writeProtect); return !ok }
	born := func(s sharer) bool { return !r.quiet[s.space.id.Container] }
	for _, o := range r.apart {
		if !o.followed || slices.ContainsFunc(o.now.all, untracked) {
			continue
		}
		same := o.last.watched && slices.Equal(o.now.all, o.last.all) && !slices.ContainsFunc(o.now.all, born) && !o.attachments.since
		if r.frozen && !same {
			continue // all of it is read
		}
		err := r.ask(ctx, &o.now, max(stride, o.page))
		if err != nil {
			r.memory.log.Debug("shared memory is read whole", "space", o.id, "error", err)
		}
		o.now.watched = err == nil
		o.now.complete = same && err == nil
	}
}

// ask asks all sharers of an object: those of a frozen pod on all processors, as the pod can't use them.
func (r *round) ask(ctx context.Context, of *sharers, step uint64) error {
	const regions = 512 // not on the stack, which may move while the kernel writes there
	walkers := sync.Pool{New: func() any { return &scanWalker{regions: make([]pageRegion, regions)} }}
	var mu sync.Mutex
	var asking errgroup.Group
	asking.SetLimit(1)
	if r.frozen {
		asking.SetLimit(runtime.GOMAXPROCS(0))
	}
	for _, s := range of.all {
		asking.Go(func() error {
			w := walkers.Get().(*scanWalker)
			defer walkers.Put(w)
			written, err := s.space.tracker.(*writeProtect).takeWritten(w, s.space.pagemap, s.span, step)
			for i := range written {
				written[i] = span{written[i].start - s.start + s.offset, written[i].end - s.start + s.offset}
			}
			mu.Lock()
			defer mu.Unlock()
			of.written = either(of.written, written)
			return errors.Join(err, ctx.Err())
		})
	}
	return asking.Wait()
}

// writtenTo gives which pages of an object were written since the last scan, if that is known. It has the sentinel stand for all of them again.
func (r *round) writtenTo(o *object, size uint64, present []span) (written []span, known bool) {
	if !o.now.watched {
		return nil, false
	}
	lost, err := o.sentinel.lost(r.memory.walker, o.fd, size, present)
	if err == nil && !r.frozen {
		lost, err = o.sentinel.renew(lost)
	}
	if err != nil {
		r.memory.log.Debug("shared memory is read whole", "space", o.id, "error", err)
	}
	o.now.watched = err == nil && !r.unsure
	return both(either(either(o.now.written, lost), minus(present, o.present)), present), o.now.complete && err == nil
}
