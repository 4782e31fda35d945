// Package doorbell reports to the agent the packets that keep a pod awake or should wake it. An nftables table logs a few of them on their
// way, so no packet waits for the agent. See "Sleep" in agent/route/DESIGN.md.
package doorbell

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/internal/task"
)

// ownNetns is how package nft names the caller's network namespace.
const ownNetns = 0

// Pod says how a pod is watched.
type Pod struct {
	Device  string
	Addrs   []netip.Addr
	Ignored []uint16 // TCP ports whose packets are not reported, and are refused while it is Asleep
	Asleep  bool
}

// Bell watches the pods of a host. It is safe for concurrent use.
type Bell struct {
	// Ring gets the reported packets, one at a time. It must not block.
	Ring func(uid string, p Packet, sent bool)
	// Missed is called when packets may have gone unreported. It must not block.
	Missed func()
	Tasks  *task.Group

	mu      sync.Mutex
	pods    map[string]Pod
	byAddr  map[netip.Addr]string
	changes int
	conn    *netlink.Conn            // nil until the first pod is watched; set under writing too
	waiting map[uint32]chan struct{} // the calls of CatchUp, by the number of their requests

	writing sync.Mutex
	written int // the changes that the kernel has
	stamp   nft.Stamp
}

// Watch returns when the pod's next packet will be reported.
func (b *Bell) Watch(uid string, p Pod) error {
	b.mu.Lock()
	if b.pods == nil {
		b.pods, b.byAddr = map[string]Pod{}, map[netip.Addr]string{}
	}
	for _, addr := range p.Addrs {
		b.byAddr[addr] = uid
	}
	b.pods[uid] = p
	b.changes++
	b.mu.Unlock()
	return b.write(false)
}

// Watches reports whether the last call for a pod was Watch with p.
func (b *Bell) Watches(uid string, p Pod) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return reflect.DeepEqual(b.pods[uid], p)
}

// Has reports whether a pod is watched.
func (b *Bell) Has(uid string) bool { return !b.Watches(uid, Pod{}) }

// Forget undoes Watch. It is idempotent.
func (b *Bell) Forget(uid string) error {
	b.mu.Lock()
	if _, watched := b.pods[uid]; watched {
		maps.DeleteFunc(b.byAddr, func(_ netip.Addr, of string) bool { return of == uid })
		delete(b.pods, uid)
		b.changes++
	}
	b.mu.Unlock()
	return b.write(false)
}

// Repair replaces a table that another program has changed, or that an earlier agent has left.
func (b *Bell) Repair() error { return b.write(true) }

// write makes one transaction of all changes so far, because each takes a grace period of the kernel.
func (b *Bell) write(check bool) error {
	b.writing.Lock()
	defer b.writing.Unlock()
	b.mu.Lock()
	pods, changes := slices.Collect(maps.Values(b.pods)), b.changes
	b.mu.Unlock()
	if changes == b.written && (!check || b.stamp.Matches(ownNetns, Table)) {
		return nil
	}
	err := b.apply(pods)
	if err != nil {
		return fmt.Errorf("watching packets with the nftables table %s (nft_log and nfnetlink_log): %w", Table, err)
	}
	b.written = changes
	return nil
}

func (b *Bell) apply(pods []Pod) error {
	if len(pods) == 0 {
		b.stamp = ""
		return nft.Remove(ownNetns, Table)
	}
	if err := b.listen(); err != nil {
		return err
	}
	change, err := nft.Edit(ownNetns, Table)
	if err != nil {
		return err
	}
	t, stamp := table{change}, b.stamp
	if stamp == "" || !stamp.Matches(ownNetns, Table) {
		if stamp != "" {
			defer b.Missed()
		}
		err, stamp = t.define(), t.Stamp()
	}
	if err := errors.Join(err, t.fill(pods)); err != nil {
		return err
	}
	if err := t.Conn.Flush(); err != nil {
		return err
	}
	b.stamp = stamp
	return nil
}

// listen begins to read the log, so that a host without watched pods needs none of the kernel's modules for it.
func (b *Bell) listen() error {
	if b.conn != nil {
		return nil
	}
	conn, err := listen()
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.conn, b.waiting = conn, map[uint32]chan struct{}{}
	b.Tasks.Go(func(ctx context.Context) { b.read(ctx, conn) })
	return nil
}

// CatchUp returns when Ring has had the packets that passed before the call: the kernel queues its answer to a request behind their
// reports. It gives up after [Rest], because a full queue drops the answer too.
func (b *Bell) CatchUp(ctx context.Context) error {
	b.mu.Lock()
	if b.conn == nil {
		b.mu.Unlock()
		return nil
	}
	request, err := b.conn.Send(netlink.Message{Header: netlink.Header{Type: netlink.Noop, Flags: netlink.Request | netlink.Acknowledge}})
	answered := make(chan struct{})
	b.waiting[request.Header.Sequence] = answered
	b.mu.Unlock()
	defer b.endWait(request.Header.Sequence)
	if err != nil {
		return fmt.Errorf("waiting for the reports of packets: %w", err)
	}
	select {
	case <-answered:
	case <-time.After(Rest):
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (b *Bell) endWait(request uint32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if answered, ok := b.waiting[request]; ok {
		close(answered)
		delete(b.waiting, request)
	}
}

func (b *Bell) read(ctx context.Context, conn *netlink.Conn) {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	for {
		messages, err := conn.Receive()
		if err != nil && !errors.Is(err, unix.ENOBUFS) && !task.Sleep(ctx, Rest) {
			_ = conn.Close() // it may be closed already
			return
		} else if err != nil {
			b.Missed()
		}
		for _, m := range messages {
			if m.Header.Type == netlink.Error { // an acknowledgement; Receive returns the others as errors
				b.endWait(m.Header.Sequence)
				continue
			}
			prefix, packet := parseLog(m.Data)
			p := Parse(packet)
			pod := p.To.Addr()
			if prefix == sent {
				pod = p.From.Addr()
			}
			b.mu.Lock()
			uid, watched := b.byAddr[pod]
			b.mu.Unlock()
			if watched {
				b.Ring(uid, p, prefix == sent)
			}
		}
	}
}
