package memory

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/drover-mesh/drover/agent/pager"
)

// state is what is known of a page since the last scan.
type state int

const (
	unknown state = iota // it may have been written
	clean                // it was not written
	written              // it was
)

// tracker finds the pages of an address space that have content, and what was written.
type tracker interface {
	// begin comes before the pages of a space are asked for.
	begin(frozen bool) error
	// pages calls visit for the pages with content of a private mapping, in order, and starts anew to watch them. What is
	// unmapped meanwhile is left out.
	pages(w walker, pagemap int, of mapping, visit func(span, state)) error
	// release leaves nothing behind in the process, which may stand still, or have ended.
	release() error
}

// hash is the tracking that knows nothing.
type hash struct{}

func (hash) pages(w walker, pagemap int, of mapping, visit func(span, state)) error {
	_, err := w.walk(pagemap, of, 0, func(s span, _ uint64) { visit(s, unknown) })
	return err
}

func (hash) begin(bool) error { return nil }
func (hash) release() error   { return nil }

// method is a way of tracking that the kernel has.
type method struct {
	name Tracking
	// track gives those of the spaces that it can a tracker, at once. A space that stays without is given as unknown.
	track func(spaces []*space) error
}

// worthwhile is how much memory a pod has to have for tracking to pay, in pages. To read and hash less takes some 10 ms of a
// frozen pod, and it is spared the page faults of tracking: benchmarks BenchmarkFrozen and BenchmarkWriter.
const worthwhile = 64 << 20 / pager.PageSize

// choose finds the way of tracking.
func (m *Memory) choose(t Tracking) error {
	var err error
	m.tracked = true
	switch t {
	case Hash:
	case WriteProtect:
		m.method, err = newWriteProtect(m.walker)
	case SoftDirty:
		m.method, err = newSoftDirty()
	case Auto, "":
		m.least, m.tracked = worthwhile, false
		var protect, dirty error
		if m.method, protect = newWriteProtect(m.walker); protect != nil {
			m.method, dirty = newSoftDirty()
		}
		if dirty != nil {
			m.method = nil
			m.log.Info("the kernel tells nothing about written memory; all of it is read in each round", "write-protect", protect, "soft-dirty", dirty)
		}
	default:
		return fmt.Errorf("%q is not a way of tracking writes", t)
	}
	if err != nil {
		return fmt.Errorf("%s tracking: %w", t, err)
	}
	return nil
}

// attempts is how often tracking of a space is tried.
const attempts = 3

// track has the spaces tracked that are not and can be. What can't be is given as unknown.
func (r *round) track() {
	m := r.memory
	r.frozen = m.stands.Swap(false) || m.frozen()
	if m.method == nil || !m.tracked || r.frozen { // no process of a frozen pod can make a system call
		return
	}
	var untracked []*space
	for _, s := range r.spaces {
		if _, none := s.tracker.(hash); none && s.tries < attempts {
			s.tries++
			untracked = append(untracked, s)
		}
	}
	if len(untracked) == 0 {
		return
	}
	if m.hurry != nil {
		defer m.hurry()()
	}
	if err := m.method.track(untracked); err != nil {
		m.log.Debug("some processes are not tracked, and read whole", "method", m.method.name, "error", err)
	}
}

// Blind tells that scans can't say what was written, and would if [Memory.Watch] were called.
func (m *Memory) Blind() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.method != nil && !m.tracked && m.present >= m.least
}

// Watch has the kernel note from the next scan on what is written. Each page then costs the pod a page fault at its first write after
// a scan: little on bare metal, some ten microseconds on virtual machines whose page tables their host keeps. So it is best called
// when the pod is about to be frozen.
func (m *Memory) Watch() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracked = true
}

// Stands says that the pod stands still for all of the next scan, whatever its cgroups tell: CRIU thaws them when it holds the processes.
func (m *Memory) Stands() { m.stands.Store(true) }

// frozen tells whether a container is: files of cgroup v1 and of v2.
func (m *Memory) frozen() bool {
	for _, c := range m.containers {
		if state, err := os.ReadFile(filepath.Join(c.Cgroup, "freezer.state")); err == nil && !strings.HasPrefix(string(state), "THAWED") {
			return true
		}
		if events, err := os.ReadFile(filepath.Join(c.Cgroup, "cgroup.events")); err == nil && strings.Contains(string(events), "frozen 1") {
			return true
		}
	}
	return false
}
