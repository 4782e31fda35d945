package probe

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/drover-mesh/drover/agent/pod"
)

// minAllowance is more CPU time than most probes need.
const minAllowance = 250 * time.Millisecond

// execCost is the most CPU time that an exec probe of a container has used. Some start a JVM or Node.js, which takes a second.
type execCost struct {
	mu   sync.Mutex
	most time.Duration
}

func (c *execCost) note(used time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.most = max(c.most, used)
}

// allowance limits what a probe is charged, so that a slow one does not hide the work that its pod does meanwhile.
func (c *execCost) allowance(p *pod.Probe) time.Duration {
	if p.Exec == nil {
		return minAllowance
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(minAllowance, c.most)
}

// WorkTime returns how much CPU time a pod has used for other things than probes. It only grows, from an arbitrary start.
func (m *Manager) WorkTime(uid string) (time.Duration, error) { return m.meter.work(m.Runtime, uid) }

// cpuClock gives the CPU time of a pod, which includes that of its probes.
type cpuClock interface {
	CPUTime(uid string) (time.Duration, error)
}

// meter divides the CPU time of pods between their probes and their work.
type meter struct {
	mu       sync.Mutex
	accounts map[string]*account // by UID
}

type account struct {
	seen, work time.Duration
	probes     []*time.Duration // what is left of the allowance of each that runs
}

func (m *meter) work(clock cpuClock, uid string) (time.Duration, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	a, err := m.settle(clock, uid)
	return a.work, err
}

// charge books what a pod uses to a probe, until end is called or the allowance is spent.
func (m *meter) charge(clock cpuClock, uid string, allowance time.Duration) (end func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	a, _ := m.settle(clock, uid) // a pod without a cgroup uses nothing
	a.probes = append(a.probes, &allowance)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		_, _ = m.settle(clock, uid) // a pod without a cgroup uses nothing
		a.probes = slices.DeleteFunc(a.probes, func(left *time.Duration) bool { return left == &allowance })
	}
}

// settle books what a pod has used since the last call: first to the probes that run, and the rest as work.
func (m *meter) settle(clock cpuClock, uid string) (*account, error) {
	if m.accounts == nil {
		m.accounts = map[string]*account{}
	}
	if m.accounts[uid] == nil {
		m.accounts[uid] = new(account)
	}
	a := m.accounts[uid]
	now, err := clock.CPUTime(uid)
	if err != nil {
		return a, err
	}
	used := max(now-a.seen, 0) // a new cgroup begins at zero
	for _, left := range a.probes {
		share := min(used, *left)
		used, *left = used-share, *left-share
	}
	a.seen, a.work = now, a.work+used
	return a, nil
}

// keep drops the accounts of the pods that are not in uids.
func (m *meter) keep(uids map[string]bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.accounts, func(uid string, _ *account) bool { return !uids[uid] })
}
