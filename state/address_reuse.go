package state

import "net/netip"

// maxFreed is how many freed addresses are kept from new pods, because clients may still send to them.
const maxFreed = 4096

// retireAddress takes the address from a removed pod. From [LevelObjects] on, it stays in podByAddr: under the pod's name while it is
// held for a Pod object, and under "" while it is in the queue of freed addresses.
func (m *Machine) retireAddress(pod Pod) {
	addr := inIPv4(pod.Addr)
	switch _, desired := m.View().ObjectNamed(ObjectPod, pod.Name); {
	case m.t.level < LevelObjects || pod.Kubernetes != nil:
		m.t.podByAddr.remove(addrKey(addr))
	case desired:
		m.holdAddress(pod.Name, addr)
	default:
		m.queueAddress(addr)
	}
}

func (m *Machine) holdAddress(pod string, addr netip.Addr) {
	m.t.held.put(pod, addr)
	m.t.podByAddr.put(addrKey(addr), pod)
}

func (m *Machine) releaseHeldAddress(pod string) {
	if addr, ok := m.t.held.get(pod); ok {
		m.t.held.remove(pod)
		m.queueAddress(addr)
	}
}

func (m *Machine) queueAddress(addr netip.Addr) {
	t, next := &m.t, uint64(0)
	if n := t.freed.len(); n > 0 {
		next = t.freed.keyAt(n-1) + 1
	}
	t.freed.put(next, addr)
	t.podByAddr.put(addrKey(addr), "")
	if t.freed.len() > maxFreed {
		oldest := t.freed.keyAt(0)
		t.podByAddr.remove(addrKey(t.freed.at(oldest)))
		t.freed.remove(oldest)
	}
}

// claimAddress records the address of a new pod.
func (m *Machine) claimAddress(pod Pod) {
	t, addr := &m.t, inIPv4(pod.Addr)
	if t.held.at(pod.Name) == addr {
		t.held.remove(pod.Name)
	}
	m.releaseHeldAddress(pod.Name) // a checkpoint has brought another address
	if user, ok := t.podByAddr.get(addrKey(addr)); ok && user == "" {
		for position, freed := range t.freed.all() {
			if freed == addr {
				t.freed.remove(position)
				break
			}
		}
	}
	t.podByAddr.put(addrKey(addr), pod.Name)
}

// nextAddress returns the address that is held for a pod, or else an unused one, or else the one that was freed longest ago.
func (m *Machine) nextAddress(pod string) (netip.Addr, bool) {
	if addr, ok := m.t.held.get(pod); ok {
		return addr, true
	}
	if addr, ok := m.freeAddress(); ok || m.t.freed.len() == 0 {
		return addr, ok
	}
	return m.t.freed.get(m.t.freed.keyAt(0))
}
