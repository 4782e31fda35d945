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
	written              // it was written
)

// tracker finds the pages of an address space that have content, and which of them were written.
type tracker interface {
	// begin is called before each scan of the space.
	begin(frozen bool) error
	// pages calls visit, in order, for the pages with content in a private mapping, and rearms their tracking. It skips ranges
	// that are unmapped meanwhile.
	pages(w walker, pagemap int, of mapping, visit func(span, state)) error
	// release removes the tracking from the process, which may be frozen or have exited.
	release() error
}

// hash is the tracker that reports every page as unknown.
type hash struct{}

func (hash) pages(w walker, pagemap int, of mapping, visit func(span, state)) error {
	_, err := w.walk(pagemap, of, 0, func(s span, _ uint64) { visit(s, unknown) })
	return err
}

func (hash) begin(bool) error { return nil }
func (hash) release() error   { return nil }

// method is a kernel mechanism for tracking writes.
type method struct {
	name Tracking
	// track gives a tracker to as many of the spaces as it can. The pages of the others are reported as unknown.
	track func(spaces []*space) error
}

// worthwhile is the fewest pages for which a pod is tracked. Reading and hashing less takes about 10 ms of downtime and spares
// the pod the page faults of tracking; see BenchmarkFrozen and BenchmarkWriter.
const worthwhile = 64 << 20 / pager.PageSize

// choose selects the tracking method.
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

// attempts is the most attempts to start tracking a space.
const attempts = 3

// track starts tracking the untracked spaces where possible. The pages of the others are reported as unknown.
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
	if m.liftLimits != nil {
		defer m.liftLimits()()
	}
	if err := m.method.track(untracked); err != nil {
		m.log.Debug("some processes are not tracked, and read whole", "method", m.method.name, "error", err)
	}
}

// Blind reports whether scans can't tell which pages were written, but could after [Memory.Watch].
func (m *Memory) Blind() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.method != nil && !m.tracked && m.present >= m.least
}

// Watch turns on the kernel's write tracking from the next scan on. The first write to each page after a scan then costs a page
// fault. That is cheap on bare metal, but takes about ten microseconds in a virtual machine whose page tables the host
// maintains. So call Watch shortly before the freeze.
func (m *Memory) Watch() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracked = true
}

// Stands declares that the pod is stopped during the next scan, whatever its cgroups report. CRIU thaws the cgroups once it has
// seized the processes.
func (m *Memory) Stands() { m.stands.Store(true) }

// frozen reports whether any container is frozen, under cgroup v1 or v2.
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
