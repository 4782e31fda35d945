package state

import (
	"net/netip"

	"github.com/drover-mesh/drover/state/internal/table"
)

// maxFreed is how many freed addresses are kept from new pods, because clients may still send to them.
const maxFreed = 4096

// retireAddress takes the address from a removed pod. From [LevelObjects] on, it stays in podByAddr: under the pod's name while it is
// held for a Pod object, and under "" while it is in the queue of freed addresses.
func (m *Machine) retireAddress(pod Pod) {
	addr := inIPv4(pod.Addr)
	switch _, desired := m.View().ObjectNamed(ObjectPod, pod.Name); {
	case m.t.level < LevelObjects || pod.Kubernetes != nil:
		table.Remove(&m.t.podByAddr, addrKey(addr))
	case desired:
		m.holdAddress(pod.Name, addr)
	default:
		m.queueAddress(addr)
	}
}

func (m *Machine) holdAddress(pod string, addr netip.Addr) {
	table.Put(&m.t.held, pod, addr)
	table.Put(&m.t.podByAddr, addrKey(addr), pod)
}

func (m *Machine) releaseHeldAddress(pod string) {
	if addr, ok := table.Get(m.t.held, pod); ok {
		table.Remove(&m.t.held, pod)
		m.queueAddress(addr)
	}
}

func (m *Machine) queueAddress(addr netip.Addr) {
	t, next := &m.t, uint64(0)
	if n := table.Len(t.freed); n > 0 {
		next = table.KeyAt(t.freed, n-1) + 1
	}
	table.Put(&t.freed, next, addr)
	table.Put(&t.podByAddr, addrKey(addr), "")
	if table.Len(t.freed) > maxFreed {
		oldest := table.KeyAt(t.freed, 0)
		table.Remove(&t.podByAddr, addrKey(table.At(t.freed, oldest)))
		table.Remove(&t.freed, oldest)
	}
}

// claimAddress records the address of a new pod.
func (m *Machine) claimAddress(pod Pod) {
	t, addr := &m.t, inIPv4(pod.Addr)
	if table.At(t.held, pod.Name) == addr {
		table.Remove(&t.held, pod.Name)
	}
	m.releaseHeldAddress(pod.Name) // a checkpoint has brought another address
	if user, ok := table.Get(t.podByAddr, addrKey(addr)); ok && user == "" {
		for position, freed := range table.All(t.freed) {
			if freed == addr {
				table.Remove(&t.freed, position)
				break
			}
		}
	}
	table.Put(&t.podByAddr, addrKey(addr), pod.Name)
}

// nextAddress returns the address that is held for a pod, or else an unused one, or else the one that was freed longest ago.
func (m *Machine) nextAddress(pod string) (netip.Addr, bool) {
	if addr, ok := table.Get(m.t.held, pod); ok {
		return addr, true
	}
	if addr, ok := m.freeAddress(); ok || table.Len(m.t.freed) == 0 {
		return addr, ok
	}
	return table.Get(m.t.freed, table.KeyAt(m.t.freed, 0))
}
