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

// The kernel tracks writes to shared memory per process, not per object. So a scan
//   - chooses the objects that are worth tracking and counts new tasks (chooseFollowed),
//   - records which processes map them (follow),
//   - collects the pages that each of those has written (askSharers),
//   - adds the pages that were removed from the object itself (writtenTo and the sentinel).
//
// The result is valid if the same processes map the object at the same addresses as in the previous scan, and no task was
// created or has attached it since. Otherwise the whole object is read.
//
// One case goes undetected: between two scans, a process maps the same memory a second time (mremap(2) with an old size of 0,
// or through /proc/PID/map_files), writes to it and unmaps it again.

// sharer is a mapping of an object in a process.
type sharer struct {
	space *space
	span
	offset uint64
}

// sharers is what a scan found about the mappings that can write to an object.
type sharers struct {
	all      []sharer
	watched  bool   // the kernel tracks their writes from this scan on
	written  []span // offsets in the object
	complete bool   // written has every write since the previous scan
}

// leastFollowed is the fewest pages for which an object's sharers are tracked. Reading a smaller object is faster.
const leastFollowed = 16 << 20 / pager.PageSize

// chooseFollowed selects the objects whose sharers are tracked. It runs before processes are listed, so that an unlisted writer
// counts as a new task.
func (r *round) chooseFollowed() {
	m := r.memory
	if m.method == nil || m.method.name != WriteProtect || !m.tracked {
		return
	}
	few := len(m.spaces) <= mostProcesses*runtime.GOMAXPROCS(0)
	var followed []*object
	for _, o := range m.objects {
		if o.followed = few && o.anonymous && (o.now.watched || count(o.present) >= leastFollowed && m.hasMemoryFor(o)); o.followed {
			followed = append(followed, o)
		}
	}
	if len(followed) == 0 {
		return
	}
	for _, c := range m.containers {
		var err error
		if r.quiet[c.Name], err = m.noNewTasks(c); err != nil {
			m.log.Debug("memory that processes share is read whole", "container", c.Name, "error", err)
			for _, o := range followed {
				o.followed = false
			}
			return
		}
	}
}

// mostProcesses is the most processes per CPU for which sharers are tracked. Querying more takes longer than reading all memory
// of the frozen pod; see BenchmarkSharers.
const mostProcesses = 20

// hasMemoryFor reports whether the host has enough free memory to track an object. Each process then needs a page table entry
// for every page of it, touched or not.
func (m *Memory) hasMemoryFor(o *object) bool {
	const entry, part = 8, 8
	pages := o.present[len(o.present)-1].end / pager.PageSize
	return m.spare == nil || int64(pages)*int64(len(m.spaces))*entry <= m.spare()/part
}

// noNewTasks reports whether a container has had no new task since the last call.
func (m *Memory) noNewTasks(c Container) (quiet bool, err error) {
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

// follow records that a process maps an object.
func (r *round) follow(s *space, at mapping) {
	if o := r.memory.objects[at.object]; o != nil && o.followed {
		o.now.all = append(o.now.all, sharer{space: s, span: at.span, offset: at.offset})
	}
}

// askSharers collects the writes to the tracked objects since the previous scan, and rearms the tracking.
func (r *round) askSharers(ctx context.Context) {
	untracked := func(s sharer) bool { _, ok := s.space.tracker.(*writeProtect); return !ok }
	born := func(s sharer) bool { return !r.quiet[s.space.id.Container] }
	for _, o := range r.apart {
		if !o.followed || slices.ContainsFunc(o.now.all, untracked) {
			continue
		}
		same := o.last.watched && slices.Equal(o.now.all, o.last.all) && !slices.ContainsFunc(o.now.all, born) && !o.attachments.since
		if r.frozen && !same {
			continue // the whole object is read
		}
		err := r.ask(ctx, &o.now, max(stride, o.page))
		if err != nil {
			r.memory.log.Debug("shared memory is read whole", "space", o.id, "error", err)
		}
		o.now.watched = err == nil
		o.now.complete = same && err == nil
	}
}

// ask queries all sharers of an object. For a frozen pod it uses all CPUs, since the pod can't.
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

// writtenTo returns the pages of an object that were written since the last scan, if they are known. It also renews the
// sentinel.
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
