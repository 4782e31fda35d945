package route

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Queues is the data queued in a pod's sockets. All fields except Waiting are in bytes.
type Queues struct {
	Unread  uint64 // TCP and UDP: arrived, and not yet read by the pod
	Unsent  uint64 // TCP: written, and not yet sent for the first time
	Unacked uint64 // TCP: written, and not yet acknowledged; includes Unsent
	Waiting uint64 // TCP: connections that are not accepted yet
}

// settled reports whether the pod could be frozen now without losing or delaying data. UDP receive queues are not part of a
// checkpoint.
func (q Queues) settled() bool { return q.Unread == 0 && q.Unsent == 0 && q.Waiting == 0 }

// States of TCP sockets (net/tcp_states.h). A listener's queue counts connections, not bytes.
const tcpSynReceived, tcpListen = 3, 10

// drainPoll is the interval between socket scans. A scan takes up to 0.5 ms, because it walks the hash tables of all
// connections.
const drainPoll = 200 * time.Microsecond

// Drain waits for the running pod to empty its sockets after Divert, and returns what is still queued. Reaching limit is not an
// error. A sender with a full congestion window never drains, so limit should be a few milliseconds.
func (c *Cutover) Drain(ctx context.Context, limit time.Duration) (Queues, error) {
	return c.await(ctx, limit, Queues.settled)
}

// AwaitAccepted is the part of Drain needed by a pod that keeps running here. It waits until the accept queues are empty,
// because CRIU refuses to dump a connection that has not been accepted.
func (c *Cutover) AwaitAccepted(ctx context.Context, limit time.Duration) error {
	_, err := c.await(ctx, limit, func(q Queues) bool { return q.Waiting == 0 })
	return err
}

func (c *Cutover) await(ctx context.Context, limit time.Duration, enough func(Queues) bool) (Queues, error) {
	end := time.Now().Add(limit)
	ticker := time.NewTicker(drainPoll)
	defer ticker.Stop()
	for {
		var q Queues
		err := c.ep.use(func() (err error) { q, err = c.ep.queues(c.keeps); return err })
		if err == nil && enough(q) {
			return q, nil
		}
		if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
			return q, fmt.Errorf("reading the sockets of pod %s: %w", c.ep.uid, err)
		}
		if !time.Now().Before(end) {
			return q, nil
		}
		select {
		case <-ctx.Done():
			return q, ctx.Err()
		case <-ticker.C:
		}
	}
}

// queues sums the queues of the pod's sockets, using sock_diag.
func (ep *endpoint) queues(skipOrphans bool) (q Queues, err error) {
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		tcp, err := ep.pod.SocketDiagTCPInfo(family)
		if err != nil {
			return q, err
		}
		for _, s := range tcp {
			if s.InetDiagMsg.State == tcpListen {
				q.Waiting += uint64(s.InetDiagMsg.RQueue)
				continue
			}
			if skipOrphans && s.InetDiagMsg.INode == 0 && s.InetDiagMsg.WQueue > 0 {
				continue
			}
			q.Unread += uint64(s.InetDiagMsg.RQueue)
			q.Unacked += uint64(s.InetDiagMsg.WQueue)
			if s.TCPInfo != nil {
				q.Unsent += uint64(s.TCPInfo.Notsent_bytes)
			}
		}
		udp, err := ep.pod.SocketDiagUDP(family)
		if err != nil {
			return q, err
		}
		for _, s := range udp {
			q.Unread += uint64(s.RQueue)
		}
	}
	return q, nil
}
