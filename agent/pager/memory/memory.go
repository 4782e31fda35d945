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

// Container is one of the pod's.
type Container struct {
	Name   string
	Pid    int    // of its first process, on the host
	Cgroup string // absolute directory of its freezer cgroup, which holds, with those below it, all of its processes
}

// Tracking is how written pages are found.
type Tracking string

// The ways of tracking.
const (
	Auto         Tracking = "auto"          // hash until [Memory.Watch] is called, then the first of the others that the kernel has
	WriteProtect Tracking = "write-protect" // the kernel notes first writes: Linux 6.7, amd64
	SoftDirty    Tracking = "soft-dirty"    // the kernel notes writes, if it has CONFIG_MEM_SOFT_DIRTY
	Hash         Tracking = "hash"          // not at all: all pages are given as written, and whoever reads them compares
)

// Options say how memory is looked at.
type Options struct {
	Tracking Tracking // empty is Auto
	Apart    bool     // memory that processes share without a file has a space of its own: [pager.Shared]
	Huge     bool     // with Apart: also if it has huge pages
	Files    Files    // with Apart: have spaces of their own too
	Segments Segments // with Apart: so do these
	// Hurry is called before processes are stopped for a moment, and what it returns afterwards: one that has little processor time
	// needs more of it for that. Nil does nothing.
	Hurry func() (done func())
	// Pause has the pod stand still for a moment, if it can soon: then nothing that it reads from a disk is on its way any more. The error
	// says that it may stand still yet.
	Pause func(context.Context) (still bool, err error)
	// Spare tells how much memory the host has left, in bytes: to note who writes to memory that is shared takes some of it. Nil is any.
	Spare func() int64
	// Looked is called by each scan when the processes' own memory was looked through: a frozen pod may be dumped from then on. Nil does nothing.
	Looked func()
	// Known are pages that somebody knows of who has looked at the same processes before: those that are gone are given as freed.
	Known []pager.Run
	Log   *slog.Logger // nothing is logged when nil
}

// Files are files in memory: [pager.File].
type Files struct {
	Dirs map[string]string         // the directories in which tmpfs are mounted, by the names of those
	Pick func(of fs.FileInfo) bool // says which regular files are meant; the others are left to somebody else
}

// Segments are those of System V memory, but for those of huge pages: [pager.Segment].
type Segments struct {
	Namespace string // the path of the pod's IPC namespace; "" leaves all of them to the processes that map them
	From      int64  // so does a smaller size, in bytes
}

// Memory is the memory of a pod. Read may be called at any time, by several goroutines at once; the others wait for each other.
type Memory struct {
	containers []Container
	log        *slog.Logger
	method     *method // of tracking; nil is hash
	hurry      func() func()
	pause      func(context.Context) (bool, error)
	spare      func() int64
	looked     func()
	least      int         // pages from which on it pays
	stands     atomic.Bool // see Stands

	mu       sync.RWMutex // held to read while the spaces are in use, to write while they are changed
	spaces   map[pager.Space]*space
	objects  map[objectKey]*object
	shared   map[pager.Space]*object // those that have spaces of their own
	rested   map[pager.Space][]span  // the pages that those had at the last scan before Rest, and what was known before Open
	apart    map[uint64]uint64       // the devices that those are on, with the size of their pages; nil if there are to be none
	files    Files
	segments Segments
	ipc      *sysv.Namespace // of those; nil if there are to be none
	walker   walker
	births   map[string]*births // in containers, from when it was needed on
	lost     []pager.Space      // ended, by a scan that failed
	scans    uint64
	present  int  // pages, at the last scan
	tracked  bool // by the method, from the next scan on

	// seen are the pages that the last scan has found, from when it has looked at the processes on.
	seen atomic.Pointer[map[pager.Space][]span]
}

// ErrClosed is the error of everything done after Close.
var ErrClosed = errors.New("the pod's memory was closed")

// Open prepares to read the memory of these containers. It touches none of their processes yet.
func Open(ctx context.Context, of []Container, o Options) (*Memory, error) {
	m := &Memory{
		containers: of, log: o.Log, hurry: o.Hurry, pause: o.Pause, spare: o.Spare, looked: o.Looked, births: make(map[string]*births),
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

// Read reads whole pages of a run, as many as into holds, and gives the number of bytes. It stops short of a page that is not
// there any more: the next Scan will have it in Freed, if it was more than a moment; what lies behind it may still be read. It
// doesn't allocate; into is best some hundred KiB up to a MiB.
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

// Ended tells that the process of a space has ended, since the last scan or before: nothing of it can be read ever again.
func (m *Memory) Ended(of pager.Space) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.spaces == nil || m.shared[of] != nil {
		return false
	}
	s := m.spaces[of]
	return s == nil || s.ended()
}

// Rest ends the kernel's tracking until [Memory.Watch] is called again: nothing in the pod reminds of it meanwhile. It works on frozen
// processes, and needs nothing of them, but takes some 20 ms a GiB that is tracked, in each process that maps it: it has no place within a downtime.
func (m *Memory) Rest() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracked = false
	var errs []error
	for _, s := range m.spaces {
		errs = append(errs, s.release())
		s.tries = 0
	}
	for key, o := range m.objects { // what the pod frees of them would stay otherwise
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

// Close is Rest for good, and closes all files. Done again it does nothing. A dump of processes that are still tracked is no other, and
// those that have ended cost nothing.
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
