package route

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/conntrack"
)

// More states of TCP sockets (net/tcp_states.h).
const tcpEstablished, tcpSynSent, tcpFinWait1, tcpFinWait2, tcpTimeWait, tcpCloseWait, tcpLastAck, tcpClosing = 1, 2, 4, 5, 6, 8, 9, 11

// finSent are the states of a socket that waits for its peer after a close or a shutdown.
const finSent = 1<<tcpFinWait1 | 1<<tcpFinWait2 | 1<<tcpLastAck | 1<<tcpClosing

// Offsets in struct inet_diag_msg (linux/inet_diag.h), and its size.
const diagMsgState, diagMsgUnacked, diagMsgInode, diagMsgSize = 1, 60, 68, 72

// Connections returns the TCP connections of a local pod that have not finished. The value is true for established ones.
func (r *Router) Connections(uid string) (map[Connection]bool, error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return nil, err
	}
	all := map[Connection]bool{}
	return all, wrap(ep.use(func() error {
		return ep.eachConnection(1<<tcpSynSent|1<<tcpEstablished|1<<tcpCloseWait|finSent, func(c Connection, msg []byte) {
			all[c] = msg[diagMsgState] == tcpEstablished
		})
	}), "listing the connections of pod %s", uid)
}

// eachConnection calls f for the TCP sockets in a set of states, each with its inet_diag_msg. c is what the pod's own NAT, if any, makes
// of the socket's addresses. The caller holds op.
func (ep *endpoint) eachConnection(states uint32, f func(c Connection, msg []byte)) error {
	flows, err := conntrack.In(int(ep.ns))
	if err != nil && !errors.Is(err, conntrack.ErrUnsupported) { // preflight refuses a pod that may have NAT then
		return err
	}
	nat := conntrack.TranslationOf(flows, unix.IPPROTO_TCP)
	conn, err := nl.GetNetlinkSocketAt(ep.ns, netns.None(), unix.NETLINK_INET_DIAG)
	if err != nil {
		return err
	}
	defer conn.Close()
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		body := diagBody(family)
		binary.NativeEndian.PutUint32(body[4:], states)
		answers, err := tcpDiag{conn}.request(diagRequest, unix.NLM_F_DUMP, body).Execute(unix.NETLINK_INET_DIAG, 0)
		if err != nil {
			return fmt.Errorf("listing sockets: %w", err)
		}
		for _, a := range answers {
			if len(a) < diagMsgSize {
				return errors.New("listing sockets: the kernel's answer is too short")
			}
			id := connectionID(a[diagMsgID : diagMsgID+diagIDSize])
			sent := nat.Apply(conntrack.Tuple{
				Src: netip.AddrPortFrom(id.local(family), binary.BigEndian.Uint16(id[:])), Dst: netip.AddrPortFrom(id.peer(family), binary.BigEndian.Uint16(id[2:])),
			})
			f(Connection{sent.Dst, sent.Src.Port()}, a)
		}
	}
	return nil
}
