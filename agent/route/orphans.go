package route

import (
	"encoding/binary"
	"net/netip"
	"slices"
)

// Connection identifies a TCP connection of a pod, which has one address in each family. It has the ports that the peer sees.
type Connection struct {
	Peer netip.AddrPort `json:"peer"`
	Port uint16         `json:"port"` // the pod's
}

// Orphan is a TCP socket that its program has closed, and that the kernel is still finishing. No process has it, so CRIU can't
// dump it.
type Orphan struct {
	Connection
	Unacked  uint32 // bytes that the peer has not acknowledged; the FIN counts as one
	Internal bool   // the peer is in the pod too
}

// Orphans returns a local pod's orphaned sockets, and the number of its connections that earlier moves have left behind.
func (r *Router) Orphans(uid string) (all []Orphan, leftBehind int, err error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return nil, 0, err
	}
	err = ep.use(func() error {
		earlier, err := r.detours(ep)
		if leftBehind = len(earlier); err == nil {
			all, err = ep.orphans()
		}
		return err
	})
	return all, leftBehind, wrap(err, "listing the closed connections of pod %s", uid)
}

// orphans lists the orphaned sockets. Those in FIN_WAIT2 have nothing left to send, but some systems discard unread data when
// they get a reset. Those in TIME_WAIT are finished. The caller holds op.
func (ep *endpoint) orphans() (all []Orphan, err error) {
	err = ep.eachConnection(finSent, func(c Connection, msg []byte) {
		if binary.NativeEndian.Uint32(msg[diagMsgInode:]) == 0 { // otherwise a process has it, and has only called shutdown
			all = append(all, Orphan{Connection: c, Unacked: binary.NativeEndian.Uint32(msg[diagMsgUnacked:]), Internal: ep.internal(c.Peer.Addr())})
		}
	})
	return all, err
}

// internal reports whether a peer's address is in the pod itself.
func (ep *endpoint) internal(peer netip.Addr) bool {
	return peer.IsLoopback() || slices.Contains(ep.addrs, peer)
}
