package probe

import "time"

// maxProbeCPU limits what one probe is charged, so that a slow probe does not hide the work that its pod does meanwhile.
const maxProbeCPU = 250 * time.Millisecond

// CPUTime returns how much CPU time a pod has used during the probes of its current containers.
func (m *Manager) CPUTime(uid string) (sum time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, tgt := range m.active {
		if tgt.uid == uid {
			sum += time.Duration(tgt.cpu.Load())
		}
	}
	return sum
}

// charge adds to a container's probes what its pod uses until end is called.
func (m *Manager) charge(tgt *target) (end func()) {
	before, failed := m.Runtime.CPUTime(tgt.uid)
	return func() {
		if after, err := m.Runtime.CPUTime(tgt.uid); err == nil && failed == nil {
			tgt.cpu.Add(int64(min(max(after-before, 0), maxProbeCPU)))
		}
	}
}
