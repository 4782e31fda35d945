package sim

import (
	"time"

	"github.com/drover-mesh/drover/state"
)

// handOver removes the proof that a pod is exclusive to this node, before a command that may end that.
func (n *node) handOver(c state.Command) { delete(n.host.exclusive, n.view().HandsOver(c)) }

// save writes the last state and the proofs from time to time, so both lag.
func (a *agent) save() {
	n := a.n
	n.w.d.timer(n.agent, n.w.d.between(time.Second, 10*time.Second), "save", a.save)
	if !a.synced || n.host.disk.full {
		return
	}
	n.host.lastState = n.index
	for _, pod := range n.view().Pods() {
		switch {
		case !n.view().Exclusive(n.name, pod):
			delete(n.host.exclusive, pod.Name)
		case n.host.exclusive[pod.Name] != pod.Epoch && !a.moving(pod.UID):
			n.w.log.sync(n, func() {
				if now, _ := n.view().Pod(pod.Name); n.view().Exclusive(n.name, now) && !a.moving(pod.UID) {
					n.host.exclusive[pod.Name] = now.Epoch
				}
			}, func() {})
		}
	}
}

// workOffline starts the pods that a reboot has ended and that no other node can have.
func (a *agent) workOffline() {
	n, h := a.n, a.n.host
	v := n.w.log.at(h.lastState)
	for _, pod := range v.PodsAt(n.name) {
		if s := h.spec(pod.UID); s == nil || s.boots == h.boots || h.has(pod.UID) || h.exclusive[pod.Name] != pod.Epoch || !v.Exclusive(n.name, pod) {
			continue
		}
		h.remember(pod.UID, pod.Epoch)
		h.add(&copied{uid: pod.UID, pod: pod.Name, epoch: pod.Epoch, life: n.w.bear(pod, bornOfReboot, h)})
		n.w.seen.add(startedOffline)
		n.w.d.trace.note("%s starts %s at epoch %d without the mesh", n.name, pod.Name, pod.Epoch)
	}
}
