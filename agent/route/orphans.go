package route

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// Connection identifies a TCP connection of a pod, which has one address in each family.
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

// Offsets in struct inet_diag_msg (linux/inet_diag.h), and its size.
const diagMsgUnacked, diagMsgInode, diagMsgSize = 60, 68, 72

// orphans lists the orphaned sockets. Those in FIN_WAIT2 have nothing left to send, but some systems discard unread data when
// they get a reset. Those in TIME_WAIT are finished. The caller holds op.
func (ep *endpoint) orphans() (all []Orphan, err error) {
	const finWait1, finWait2, lastAck, closing = 4, 5, 9, 11 // net/tcp_states.h
	conn, err := nl.GetNetlinkSocketAt(ep.ns, netns.None(), unix.NETLINK_INET_DIAG)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		body := diagBody(family)
		binary.NativeEndian.PutUint32(body[4:], 1<<finWait1|1<<finWait2|1<<lastAck|1<<closing)
		answers, err := tcpDiag{conn}.request(diagRequest, unix.NLM_F_DUMP, body).Execute(unix.NETLINK_INET_DIAG, 0)
		if err != nil {
			return nil, fmt.Errorf("listing sockets: %w", err)
		}
		for _, a := range answers {
			if len(a) < diagMsgSize {
				return nil, errors.New("listing sockets: the kernel's answer is too short")
			}
			if binary.NativeEndian.Uint32(a[diagMsgInode:]) != 0 { // a process has it, and has only called shutdown
				continue
			}
			id := connectionID(a[diagMsgID : diagMsgID+diagIDSize])
			peer := netip.AddrPortFrom(id.peer(family), binary.BigEndian.Uint16(id[2:]))
			all = append(all, Orphan{
				Connection: Connection{peer, binary.BigEndian.Uint16(id[:])},
				Unacked:    binary.NativeEndian.Uint32(a[diagMsgUnacked:]), Internal: ep.internal(peer.Addr()),
			})
		}
	}
	return all, nil
}

// internal reports whether a peer's address is in the pod itself.
func (ep *endpoint) internal(peer netip.Addr) bool {
	return peer.IsLoopback() || slices.Contains(ep.addrs, peer)
}
