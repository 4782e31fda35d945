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

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// A dump contains only the TCP connections that a process has open. The target would not know a connection that is half open,
// waits to be accepted, or is closed but still sending, and would answer its next segment with a reset. Such connections
// therefore get time to finish while the pod still runs. No new ones start meanwhile: the pod's kernel drops SYNs, and the host
// keeps a copy of each to deliver wherever the pod resumes.

const (
	// deferTable is the nftables table in the pod's namespace that drops the SYNs.
	deferTable = "drover-defer"
	// deferSlack is how long SYNs are still dropped after the wait limit, which gives the agent time to call Divert. The rule
	// then expires by itself, in case the agent has died.
	deferSlack = time.Second
	// handshakePoll is the interval between socket scans.
	handshakePoll = 2 * time.Millisecond
)

// deferred holds the SYNs that were kept from a pod.
type deferred struct {
	tap  tap
	syns Packets // read from the tap so far
	// closed are the connections that stay behind. A SYN of theirs was copied before SYNs were dropped, and would end the detour.
	closed map[Connection]bool
}

// WillKeepClosing announces [Router.KeepClosing], so that FinishHandshakes and Drain do not wait for the connections that will stay.
func (c *Cutover) WillKeepClosing() { c.keeps = true }

// FinishHandshakes defers new connections to the running pod, and waits until every other connection is either open in a
// process or finished. It returns how many remain after limit. That is not an error, but those connections will be reset.
// Unread returns the deferred SYNs; if the pod stays here, Admit delivers them.
func (c *Cutover) FinishHandshakes(ctx context.Context, limit time.Duration) (left int, err error) {
	end := time.Now().Add(limit)
	ticker := time.NewTicker(handshakePoll)
	defer ticker.Stop()
	for {
		again := false
		err := c.ep.use(func() (err error) {
			var listens bool
			if left, listens, err = c.ep.unowned(c.keeps); err != nil || !listens || c.ep.deferred != nil {
				return err
			}
			again = true // a handshake may have started since the scan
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

// unowned counts the TCP connections that no process has open and that a move would break. It skips handshakes that have
// already timed out once. While egress is withheld it counts only accept queues, because outgoing packets cannot leave. The
// caller holds op.
func (ep *endpoint) unowned(keepsClosing bool) (n int, listens bool, err error) {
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
			case s.State == tcpSynReceived && s.Retrans == 0:
				n++
			case one.TCPInfo != nil && one.TCPInfo.Notsent_bytes > 0 && !keepsClosing && !ep.internal(addrOf(s.ID.Destination)): // a dump delivers the data of internal ones
				n++
			}
		}
	}
	return n, listens, nil
}

// deferSYNs starts copying SYNs before it starts dropping them, because a duplicate SYN is harmless. The caller holds op.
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
	f := filter{nft.Change{Conn: conn, Table: conn.AddTable(&nftables.Table{Name: deferTable, Family: nftables.TableFamilyINet})}}
	devices := &nftables.Set{Table: f.Table, Name: "devices", KeyType: nftables.TypeIFName, KeyByteOrder: binaryutil.NativeEndian, HasTimeout: true}
	if err := conn.AddSet(devices, []nftables.SetElement{{Key: nft.DeviceName("eth0"), Timeout: lasts}}); err != nil {
		return err
	}
	comes := []expr.Any{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}, &expr.Lookup{SourceRegister: 1, SetName: devices.Name, SetID: devices.ID}}
	f.Rule(f.Chain("syns", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw, -1), comes, nft.OpensTCP(), nft.Drop())
	return wrap(conn.Flush(), "dropping SYNs (nf_tables)")
}

// synsToPod is the BPF equivalent of [opens], for frames sent by a pod's host device. Offsets: RFC 791, section 3.1; RFC 8200,
// section 3; RFC 9293, section 3.1.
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
		bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: nft.FIN | nft.SYN | nft.RST | nft.ACK},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: nft.SYN, SkipTrue: 1},
		bpf.RetConstant{Val: maxPacket},
		bpf.RetConstant{Val: 0},
	}
}

// deferredSYNs returns all SYNs deferred so far. The caller holds op and owns the returned slice.
func (ep *endpoint) deferredSYNs() (Packets, error) {
	if ep.deferred == nil {
		return nil, nil
	}
	more, err := ep.deferred.tap.waiting()
	ep.deferred.syns = slices.DeleteFunc(append(ep.deferred.syns, more...), func(syn []byte) bool { return ep.deferred.closed[synConnection(syn)] })
	return slices.Clone(ep.deferred.syns), wrap(err, "reading the SYNs that were deferred")
}

// Admit undoes FinishHandshakes, even if an earlier process called it. In that case the copies are lost, and the senders have
// to retransmit their SYNs.
func (r *Router) Admit(uid string) error {
	ep, err := r.endpoint(uid)
	if err != nil {
		return err
	}
	return ep.use(func() error {
		err := nft.Remove(int(ep.ns), deferTable)
		if ep.deferred != nil {
			syns, unread := ep.deferredSYNs()
			err = errors.Join(err, unread, ep.deferred.tap.write(syns))
			ep.endDeferring()
		}
		return wrap(err, "letting pod %s have new connections", uid)
	})
}

// endDeferring discards the deferred SYNs. The caller holds op.
func (ep *endpoint) endDeferring() {
	if ep.deferred != nil {
		ep.deferred.tap.close()
		ep.deferred = nil
	}
}
