package route

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/drover-mesh/drover/agent/internal/sys/nft"
)

// This file is "Lost packets" in DESIGN.md.

const (
	// maxTail is the largest frame that is repeated, before segmentation. It holds TCP's initial window.
	maxTail = 16 << 10
	// tailRate, per second, and tailBurst limit the bytes that are repeated for one pod.
	tailRate, tailBurst = 64 << 10, 128 << 10
	// tailBacklog, in bytes, and tailBatch, in frames, limit what is examined in one interval.
	tailBacklog, tailBatch = 256 << 10, 512

	ethernetHeader = 14 // bytes
)

// Tails watches the TCP segments from and to one pod that this host sends over the overlay.
type Tails struct {
	tap   tap
	addrs []netip.Addr
}

// WatchTails starts to watch a local pod's segments, and continues if the pod leaves. The caller must call [Tails.Repeat].
func (r *Router) WatchTails(uid string) (*Tails, error) {
	ep, err := r.endpoint(uid)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	overlay := r.overlay
	r.mu.Unlock()
	if overlay == 0 { // that index would mean every device
		return nil, errors.New("watching a pod's segments: the overlay is not up")
	}
	t := &Tails{addrs: ep.addrs}
	if err := ep.use(func() (err error) { t.tap, err = openTap(r.ns, overlay, tailFilter(ep.addrs)...); return err }); err != nil {
		return nil, err
	}
	err = errors.Join(
		unix.SetsockoptInt(t.tap.fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, tailBacklog),
		unix.SetsockoptInt(t.tap.fd, unix.SOL_PACKET, unix.PACKET_QDISC_BYPASS, 1), // or two taps would copy each other's copies
		unix.SetNonblock(t.tap.fd, true),
	)
	if err != nil {
		t.tap.close()
		return nil, wrap(err, "watching the segments of pod %s", uid)
	}
	return t, nil
}

// tailFilter accepts small outgoing frames that may be from or to one of addrs. It compares their last four bytes.
func tailFilter(addrs []netip.Addr) []bpf.Instruction {
	accept, reject := bpf.RetConstant{Val: maxTail}, bpf.RetConstant{}
	filter := []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtType}, bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.PACKET_OUTGOING, SkipTrue: 1}, reject,
		bpf.LoadExtension{Num: bpf.ExtLen}, bpf.JumpIf{Cond: bpf.JumpGreaterThan, Val: maxTail, SkipFalse: 1}, reject,
	}
	for _, addr := range addrs {
		header, last := nft.HeaderOf(addr), uint32(addr.BitLen()/8-4)
		for _, offset := range []uint32{header.SourceOffset, header.DestinationOffset} {
			filter = append(filter, bpf.LoadAbsolute{Off: ethernetHeader + offset + last, Size: 4},
				bpf.JumpIf{Cond: bpf.JumpEqual, Val: binary.BigEndian.Uint32(addr.AsSlice()[last:]), SkipFalse: 1}, accept)
		}
	}
	return append(filter, reject)
}

// Repeat sends the last segment of a connection once more if no other follows it between two ticks. It stops watching and
// returns when ctx ends.
func (t *Tails) Repeat(ctx context.Context, ticks <-chan time.Time) {
	defer t.tap.close()
	budget, buf := rate.NewLimiter(tailRate, tailBurst), make([]byte, vnetHeader+maxTail)
	var earlier map[direction][]byte
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticks:
			latest := t.read(buf)
			for d, frame := range earlier {
				if _, followed := latest[d]; !followed && frame != nil && budget.AllowN(now, len(frame)) {
					_ = t.tap.write(Packets{frame}) // it is only a copy
				}
			}
			earlier = latest
		}
	}
}

// read returns the last data that each connection has sent since the previous call. That is nil if the connection then
// ended, because a copy could be answered with a reset.
func (t *Tails) read(buf []byte) map[direction][]byte {
	last := map[direction][]byte{}
	for range tailBatch {
		n, err := unix.Read(t.tap.fd, buf)
		if err != nil { // usually EAGAIN
			break
		}
		switch s, ok := parseSegment(buf[:n]); {
		case !ok || !slices.Contains(t.addrs, s.from.Addr()) && !slices.Contains(t.addrs, s.to.Addr()):
		case s.control:
			last[s.direction] = nil
		case s.hasData:
			last[s.direction] = bytes.Clone(buf[:n])
		}
	}
	return last
}

// direction is one direction of a TCP connection.
type direction struct{ from, to netip.AddrPort }

type segment struct {
	direction
	control bool // SYN, FIN or RST
	hasData bool
}

// parseSegment reads the headers of one of [Packets]. It reports false unless that is TCP, unfragmented and without IP options.
func parseSegment(frame []byte) (segment, bool) {
	const ipAt, ipv4Header, ipv6Header, tcpHeader, fragmentBits, controlBits = vnetHeader + ethernetHeader, 20, 40, 20, 0x3fff, 0x07
	if len(frame) < ipAt+ipv4Header+tcpHeader {
		return segment{}, false
	}
	be, ip := binary.BigEndian, frame[ipAt:]
	var from, to netip.Addr
	var tcp []byte
	switch ethertype := be.Uint16(frame[ipAt-2:]); {
	case ethertype == unix.ETH_P_IP && ip[0] == 0x45 && ip[9] == unix.IPPROTO_TCP && be.Uint16(ip[6:])&fragmentBits == 0:
		from, to, tcp = netip.AddrFrom4([4]byte(ip[12:])), netip.AddrFrom4([4]byte(ip[16:])), ip[ipv4Header:]
	case ethertype == unix.ETH_P_IPV6 && ip[6] == unix.IPPROTO_TCP && len(ip) >= ipv6Header+tcpHeader:
		from, to, tcp = netip.AddrFrom16([16]byte(ip[8:])), netip.AddrFrom16([16]byte(ip[24:])), ip[ipv6Header:]
	default:
		return segment{}, false
	}
	return segment{
		direction: direction{netip.AddrPortFrom(from, be.Uint16(tcp)), netip.AddrPortFrom(to, be.Uint16(tcp[2:]))},
		control:   tcp[13]&controlBits != 0, hasData: len(tcp) > int(tcp[12]>>4)*4,
	}, true
}
