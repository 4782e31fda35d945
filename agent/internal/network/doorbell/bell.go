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

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
	"github.com/drover-mesh/drover/internal/task"
)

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

	netns int // 0 outside tests

	mu      sync.Mutex
	pods    map[string]Pod
	byAddr  map[netip.Addr]string
	changes int

	writing sync.Mutex
	written int // the changes that the kernel has
	stamp   nft.Stamp
	listens bool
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
	if changes == b.written && (!check || b.stamp.Matches(b.netns, Table)) {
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
		return nft.Remove(b.netns, Table)
	}
	if err := b.listen(); err != nil {
		return err
	}
	change, err := nft.Edit(b.netns, Table)
	if err != nil {
		return err
	}
	t, stamp := table{change}, b.stamp
	if stamp == "" || !stamp.Matches(b.netns, Table) {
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
	if b.listens {
		return nil
	}
	conn, err := listen(b.netns)
	if b.listens = err == nil; b.listens {
		b.Tasks.Go(func(ctx context.Context) { b.read(ctx, conn) })
	}
	return err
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
