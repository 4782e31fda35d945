package route

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// ErrCannotDisconnect means that the kernel cannot close other processes' connections, because it was built without
// CONFIG_INET_DIAG_DESTROY.
var ErrCannotDisconnect = errors.New("this kernel can't end TCP connections from outside: it lacks CONFIG_INET_DIAG_DESTROY")

// Layout of struct inet_diag_req_v2 and struct inet_diag_msg (linux/inet_diag.h). Both start with four bytes, followed in the
// request by the state mask. Then comes struct inet_diag_sockid, which identifies a connection.
const (
	diagRequest  = 20 // SOCK_DIAG_BY_FAMILY
	diagReqSize  = 56
	diagReqID    = 8
	diagMsgID    = 4
	diagIDSize   = 48
	diagIDSource = 4
	diagIDTarget = 20 // within the ID: the peer's address, 16 bytes
)

// disconnectRounds limits how often Disconnect rescans for connections that a listener has just accepted.
const disconnectRounds = 5

// Disconnect closes every TCP connection of the pod and returns their number. The pod does not have to be running. Egress is
// shut first, so peers are not notified; after OpenEgress, a peer that sends data gets a reset. Listeners are kept. So are the
// pod's connections to itself, because their two ends are still consistent.
//
// Use it for a pod restored to an earlier state than its peers have seen. It is idempotent.
func (c *Cutover) Disconnect() (ended int, err error) {
	err = c.ep.use(func() error {
		if err := c.ep.shut(); err != nil {
			return err
		}
		var err error
		ended, err = c.ep.disconnect()
		return wrap(err, "ending the connections of pod %s", c.ep.uid)
	})
	return ended, err
}

func (ep *endpoint) disconnect() (ended int, err error) {
	conn, err := nl.GetNetlinkSocketAt(ep.ns, netns.None(), unix.NETLINK_INET_DIAG)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	diag := tcpDiag{conn}
	for range disconnectRounds {
		found := 0
		for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
			ids, err := diag.connections(family)
			if err != nil {
				return ended, err
			}
			for _, id := range ids {
				if ep.internal(id.peer(family)) {
					continue
				}
				if err := diag.destroy(family, id); err != nil {
					return ended, err
				}
				found++
			}
		}
		if found == 0 {
			return ended, nil
		}
		ended += found
	}
	return ended, errors.New("there are always new ones")
}

// connectionID is a struct inet_diag_sockid.
type connectionID [diagIDSize]byte

func (id connectionID) local(family uint8) netip.Addr { return id.addrAt(diagIDSource, family) }

func (id connectionID) peer(family uint8) netip.Addr { return id.addrAt(diagIDTarget, family) }

func (id connectionID) addrAt(offset int, family uint8) netip.Addr {
	if family == unix.AF_INET {
		return netip.AddrFrom4([4]byte(id[offset:]))
	}
	return netip.AddrFrom16([16]byte(id[offset:])).Unmap()
}

// tcpDiag is the kernel's view of the TCP sockets of a network namespace, sock_diag(7).
type tcpDiag struct{ conn *nl.NetlinkSocket }

func (d tcpDiag) request(kind, flags int, body []byte) *nl.NetlinkRequest {
	req := nl.NewNetlinkRequest(kind, flags)
	req.Sockets = map[int]*nl.SocketHandle{unix.NETLINK_INET_DIAG: {Socket: d.conn}}
	req.AddRawData(body)
	return req
}

// connections lists TCP sockets, except listeners, incomplete incoming handshakes and closed sockets. Sockets that are only
// bound to a port count as closed: a socket that CRIU restored stays bound after its connection is destroyed.
func (d tcpDiag) connections(family uint8) ([]connectionID, error) {
	const synReceived, timeWait, closed, newSynReceived, boundInactive = 3, 6, 7, 12, 13 // net/tcp_states.h
	return d.inStates(family, ^uint32(1<<tcpListen|1<<synReceived|1<<timeWait|1<<closed|1<<newSynReceived|1<<boundInactive))
}

// inStates lists the TCP sockets in a set of states.
func (d tcpDiag) inStates(family uint8, states uint32) ([]connectionID, error) {
	body := diagBody(family)
	nl.NativeEndian().PutUint32(body[4:], states)
	answers, err := d.request(diagRequest, unix.NLM_F_DUMP, body).Execute(unix.NETLINK_INET_DIAG, 0)
	if err != nil {
		return nil, fmt.Errorf("listing them: %w", err)
	}
	ids := make([]connectionID, 0, len(answers))
	for _, a := range answers {
		if len(a) < diagMsgID+diagIDSize {
			return nil, errors.New("listing them: the kernel's answer is too short")
		}
		ids = append(ids, connectionID(a[diagMsgID:diagMsgID+diagIDSize]))
	}
	return ids, nil
}

// destroy closes a connection. It is not an error if the connection is already gone.
func (d tcpDiag) destroy(family uint8, id connectionID) error {
	body := diagBody(family)
	copy(body[diagReqID:], id[:])
	_, err := d.request(nl.SOCK_DESTROY, unix.NLM_F_ACK, body).Execute(unix.NETLINK_INET_DIAG, 0)
	switch {
	case errors.Is(err, unix.ENOENT):
		return nil
	case errors.Is(err, unix.EOPNOTSUPP):
		return ErrCannotDisconnect
	}
	return err
}

// diagBody returns the body of a sock_diag request for TCP.
func diagBody(family uint8) []byte {
	body := make([]byte, diagReqSize)
	body[0], body[1] = family, unix.IPPROTO_TCP
	return body
}
