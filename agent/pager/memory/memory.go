package memory

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/drover-mesh/drover/agent/pager"
	"github.com/drover-mesh/drover/agent/pager/sysv"
)

// Container is a container of the pod.
type Container struct {
	Name   string
	Pid    int    // of its first process, on the host
	Cgroup string // absolute path of its freezer cgroup, whose subtree holds all its processes
}

// Tracking is how written pages are found.
type Tracking string

// The tracking methods.
const (
	Auto         Tracking = "auto"          // Hash until [Memory.Watch] is called, then the first other method that the kernel supports
	WriteProtect Tracking = "write-protect" // the kernel records the first write to each page: Linux 6.7
	SoftDirty    Tracking = "soft-dirty"    // the kernel records writes; needs CONFIG_MEM_SOFT_DIRTY
	Hash         Tracking = "hash"          // no tracking: all pages are reported as written, and the caller compares their content
)

// Options configures a [Memory].
type Options struct {
	Tracking Tracking // empty is Auto
	Apart    bool     // give each memfd and anonymous shared object its own space: [pager.Shared]
	Huge     bool     // with Apart: include objects with huge pages
	Files    Files    // with Apart: the files that get their own spaces
	Segments Segments // with Apart: the segments that get their own spaces
	// Hurry lifts CPU limits before processes are briefly stopped, because a throttled process needs more CPU time for that.
	// The function that it returns is called afterwards. It may be nil.
	Hurry func() (done func())
	// Pause freezes the pod briefly, if that is possible soon, so that its disk reads in flight complete. An error means that
	// the pod may still be frozen.
	Pause func(context.Context) (still bool, err error)
	// Spare returns the host's available memory in bytes, because tracking writes to shared memory uses some. Nil means no
	// limit.
	Spare func() int64
	// Looked is called during each scan once the processes' private memory is scanned. A frozen pod may be dumped from then on.
	// It may be nil.
	Looked func()
	// Known lists the pages that an earlier reader found in the same processes. Those that are gone are reported as freed.
	Known []pager.Run
	Log   *slog.Logger // nothing is logged when nil
}

// Files selects in-memory files; see [pager.File].
type Files struct {
	Dirs map[string]string         // mount points by tmpfs name
	Pick func(of fs.FileInfo) bool // selects the regular files to scan
}

// Segments selects System V segments, except those with huge pages; see [pager.Segment].
type Segments struct {
	Namespace string // path of the pod's IPC namespace; if empty, segments count as pages of the processes that map them
	From      int64  // segments smaller than this many bytes do too
}

// Memory reads the memory of a pod. Read may be called at any time and concurrently; the other methods are serialized.
type Memory struct {
	containers []Container
	log        *slog.Logger
	method     *method // the tracking method; nil means Hash
	liftLimits func() func()
	pause      func(context.Context) (bool, error)
	spare      func() int64
	looked     func()
	least      int         // the fewest pages for which tracking is worthwhile
	stands     atomic.Bool // see Stands

	mu       sync.RWMutex // read-locked while the spaces are used, write-locked while they change
	spaces   map[pager.Space]*space
	objects  map[objectKey]*object
	shared   map[pager.Space]*object // the objects that have their own spaces
	rested   map[pager.Space][]span  // their pages at the last scan before Rest, and Options.Known
	apart    map[uint64]uint64       // page sizes by device for such objects; nil if they are disabled
	files    Files
	segments Segments
	ipc      *sysv.Namespace // nil if segments get no spaces of their own
	walker   walker
	births   map[string]*births // by container; opened on first use
	lost     []pager.Space      // spaces that ended during a failed scan
	scans    uint64
	present  int  // pages, at the last scan
	tracked  bool // the next scan uses the tracking method

	// seen holds the processes' pages from the last scan. It is set as soon as the processes are scanned.
	seen atomic.Pointer[map[pager.Space][]span]
}

// ErrClosed is returned by operations after Close.
var ErrClosed = errors.New("the pod's memory was closed")

// Open prepares to read the memory of these containers. It touches none of their processes yet.
func Open(ctx context.Context, of []Container, o Options) (*Memory, error) {
	m := &Memory{
		containers: of, log: o.Log, liftLimits: o.Hurry, pause: o.Pause, spare: o.Spare, looked: o.Looked, births: make(map[string]*births),
		spaces: make(map[pager.Space]*space), objects: make(map[objectKey]*object), shared: make(map[pager.Space]*object), rested: make(map[pager.Space][]span),
	}
	if m.log == nil {
		m.log = slog.New(slog.DiscardHandler)
	}
	for _, r := range o.Known {
		m.rested[r.Space] = add(m.rested[r.Space], span{r.Start, r.End()})
	}
	var err error
	if m.walker, err = newWalker(); err == nil {
		err = m.choose(o.Tracking)
	}
	if err == nil && o.Apart {
		m.files = o.Files
		m.apart, err = sharedDevices(o.Huge)
	}
	if err == nil && o.Apart && o.Segments.Namespace != "" {
		m.segments = o.Segments
		m.ipc, err = sysv.Open(o.Segments.Namespace)
	}
	if err != nil {
		return nil, fmt.Errorf("opening the pod's memory: %w", err)
	}
	return m, ctx.Err()
}

// Read reads as many whole pages of r as fit in into, and returns the number of bytes. It stops before a page that has
// vanished. The next Scan reports that page in Freed unless it reappears, and the pages after it may still be readable. Read
// doesn't allocate. It is fastest with a buffer of a few hundred KiB up to 1 MiB.
func (m *Memory) Read(r pager.Run, into []byte) (int, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.spaces == nil {
		return 0, ErrClosed
	}
	into = into[:min(len(into)/pager.PageSize, r.Pages)*pager.PageSize]
	if o := m.shared[r.Space]; o != nil {
		return o.read(r.Start, into), nil
	}
	s := m.spaces[r.Space]
	if s == nil {
		return 0, nil
	}
	return s.read(r.Start, into), nil
}

// Ended reports whether the process of a space has exited, so that none of its pages can be read again.
func (m *Memory) Ended(of pager.Space) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.spaces == nil || m.shared[of] != nil {
		return false
	}
	s := m.spaces[of]
	return s == nil || s.ended()
}

// Rest stops the kernel's write tracking until [Memory.Watch] is called again, and leaves no trace of it in the pod. It also
// works on frozen processes. It takes about 20 ms per tracked GiB in each process that maps it, so don't call it during the
// downtime.
func (m *Memory) Rest() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracked = false
	var errs []error
	for _, s := range m.spaces {
		errs = append(errs, s.release())
		s.tries = 0
	}
	for key, o := range m.objects { // an open descriptor would keep memory that the pod frees allocated
		if m.shared[o.id] == o {
			m.rested[o.id] = o.present
			delete(m.shared, o.id)
		}
		o.close()
		delete(m.objects, key)
	}
	for name, b := range m.births {
		b.close()
		delete(m.births, name)
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("ending write tracking: %w", err)
	}
	return nil
}

// Close stops tracking permanently and closes all files. It is idempotent. It need not be called before a dump: tracking does
// not affect the dump, and closing is free once the processes have exited.
func (m *Memory) Close() error {
	err := m.Rest()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.spaces {
		s.close()
	}
	err = errors.Join(err, m.ipc.Close())
	m.spaces, m.objects, m.shared, m.ipc = nil, nil, nil, nil
	return err
}
