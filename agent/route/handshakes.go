package route

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// A dump has only those TCP connections that a process has open. One that is half open, waits to be accepted, or was closed and still
// sends would be unknown at the target, which answers its next segment by a reset. So these get the time to end while the pod still runs,
// and no others begin meanwhile: the pod's kernel drops the SYNs, and the host keeps a copy of each, for wherever the pod goes on.

const (
	// deferTable drops them, in the pod's namespace.
	deferTable = "drover-defer"
	// deferSlack is how much longer than it waits an agent has them dropped, to come to Divert. Then that ends by itself: the agent may be dead.
	deferSlack = time.Second
	// handshakePoll is the pause between two looks at the sockets.
	handshakePoll = 2 * time.Millisecond
)

// deferred are the SYNs that a pod was kept from.
type deferred struct {
	tap  tap
	syns Packets // those that were read of it so far
}

// FinishHandshakes defers new connections to the running pod, and waits until its processes have all others open, or those are over. It returns
// how many are left after limit, which is no error: they will be reset. The deferred ones are among what Unread returns; if the pod
// stays, Admit gives them to it.
func (c *Cutover) FinishHandshakes(ctx context.Context, limit time.Duration) (left int, err error) {
	end := time.Now().Add(limit)
	ticker := time.NewTicker(handshakePoll)
	defer ticker.Stop()
	for {
		again := false
		err := c.ep.use(func() (err error) {
			var listens bool
			if left, listens, err = c.ep.unowned(); err != nil || !listens || c.ep.deferred != nil {
				return err
			}
			again = true // one may have begun since the look
			return c.r.deferSYNs(c.ep, limit+deferSlack)
		})
		if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
			return left, fmt.Errorf("letting the connections of pod %s be accepted: %w", c.ep.uid, err)
		}
		switch {
		case again:
			continue
		case err == nil && left == 0, !time.Now().Before(end):
			return left, nil
		}
		select {
		case <-ctx.Done():
			return left, ctx.Err()
		case <-ticker.C:
		}
	}
}

// unowned counts the TCP connections that no process has open, and to which a move would do harm. A handshake that has had a time-out
// isn't waited for, nor what is withheld of a pod: it won't leave. The caller holds op.
func (ep *endpoint) unowned() (n int, listens bool, err error) {
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		all, err := ep.pod.SocketDiagTCPInfo(family)
		if err != nil {
			return n, listens, err
		}
		for _, one := range all {
			switch s := one.InetDiagMsg; {
			case s.State == tcpListen:
				n, listens = n+int(s.RQueue), true
			case s.INode != 0 || ep.gate != 0:
			case s.State == tcpSynReceived && s.Retrans == 0, one.TCPInfo != nil && one.TCPInfo.Notsent_bytes > 0:
				n++
			}
		}
	}
	return n, listens, nil
}

// deferSYNs begins to copy them, then to drop them: one that is seen twice does no harm. The caller holds op.
func (r *Router) deferSYNs(ep *endpoint, lasts time.Duration) error {
	t, err := openTap(r.ns, ep.device, synsToPod()...)
	if err != nil {
		return err
	}
	ep.deferred = &deferred{tap: t}
	conn, err := nftables.New(nftables.WithNetNSFd(int(ep.ns)))
	if err != nil {
		return err
	}
	f := filter{conn, conn.AddTable(&nftables.Table{Name: deferTable, Family: nftables.TableFamilyINet})}
	devices := &nftables.Set{Table: f.table, Name: "devices", KeyType: nftables.TypeIFName, KeyByteOrder: binaryutil.NativeEndian, HasTimeout: true}
	if err := conn.AddSet(devices, []nftables.SetElement{{Key: deviceName("eth0"), Timeout: lasts}}); err != nil {
		return err
	}
	comes := []expr.Any{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}, &expr.Lookup{SourceRegister: 1, SetName: devices.Name, SetID: devices.ID}}
	f.rule(f.chain("syns", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw, -1), comes, opens(), drop())
	return wrap(conn.Flush(), "dropping SYNs (nf_tables)")
}

// synsToPod is [opens] for the frames that a pod's host device sends. Offsets: RFC 791, section 3.1; RFC 8200, section 3; RFC 9293, section 3.1.
func synsToPod() []bpf.Instruction {
	const ip, flags = 14, 13
	return []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtType},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.PACKET_OUTGOING, SkipTrue: 16},
		bpf.LoadAbsolute{Off: ip - 2, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_IPV6, SkipTrue: 7},
		// IPv4: TCP, and no later fragment.
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.ETH_P_IP, SkipTrue: 13},
		bpf.LoadAbsolute{Off: ip + 6, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: 0x1fff, SkipTrue: 11},
		bpf.LoadMemShift{Off: ip},
		bpf.LoadAbsolute{Off: ip + 9, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_TCP, SkipTrue: 8},
		bpf.Jump{Skip: 3},
		// IPv6: TCP.
		bpf.LoadConstant{Dst: bpf.RegX, Val: 40},
		bpf.LoadAbsolute{Off: ip + 6, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_TCP, SkipTrue: 4},
		// X is the size of the IP header.
		bpf.LoadIndirect{Off: ip + flags, Size: 1},
		bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: tcpFIN | tcpSYN | tcpRST | tcpACK},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: tcpSYN, SkipTrue: 1},
		bpf.RetConstant{Val: maxPacket},
		bpf.RetConstant{Val: 0},
	}
}

// deferredSYNs returns all so far; the slice is the caller's. The caller holds op.
func (ep *endpoint) deferredSYNs() (Packets, error) {
	if ep.deferred == nil {
		return nil, nil
	}
	more, err := ep.deferred.tap.waiting()
	ep.deferred.syns = append(ep.deferred.syns, more...)
	return slices.Clone(ep.deferred.syns), wrap(err, "reading the SYNs that were deferred")
}

// Admit undoes FinishHandshakes, also that of an earlier process, whose SYNs their senders have to repeat.
func (r *Router) Admit(uid string) error {
	ep, err := r.endpoint(uid)
	if err != nil {
		return err
	}
	return ep.use(func() error {
		err := removeTable(ep.ns, deferTable)
		if ep.deferred != nil {
			syns, unread := ep.deferredSYNs()
			err = errors.Join(err, unread, ep.deferred.tap.write(syns))
			ep.endDeferring()
		}
		return wrap(err, "letting pod %s have new connections", uid)
	})
}

// endDeferring forgets the SYNs. The caller holds op.
func (ep *endpoint) endDeferring() {
	if ep.deferred != nil {
		ep.deferred.tap.close()
		ep.deferred = nil
	}
}
