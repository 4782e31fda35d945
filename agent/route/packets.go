package route

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/vishvananda/netns"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// Packets are the packets that were held for a pod, in order. Each starts with a virtio_net_hdr, which describes pending
// offloads such as checksums and segmentation (packet(7), PACKET_VNET_HDR). The Ethernet frame follows. A pod has the same MAC
// on every host, so a frame is valid on any of them.
type Packets [][]byte

const (
	vnetHeader = 10 // bytes, linux/virtio_net.h
	// maxPacket is the size of the largest unsegmented packet, 64 KiB over IPv4, with its headers.
	maxPacket = vnetHeader + 14 + 64<<10
)

// Write encodes the packets for ReadPackets.
func (all Packets) Write(w io.Writer) error {
	for _, p := range all {
		if err := binary.Write(w, binary.BigEndian, uint32(len(p))); err != nil {
			return err
		}
		if _, err := w.Write(p); err != nil {
			return err
		}
	}
	return nil
}

// ReadPackets decodes packets until the end of r. It rejects more data than a hold can queue.
func ReadPackets(r io.Reader) (all Packets, err error) {
	for left := holdBytes; ; {
		var size uint32
		if err := binary.Read(r, binary.BigEndian, &size); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return all, err
		}
		if left -= int(size); size < vnetHeader || size > maxPacket || left < 0 {
			return all, fmt.Errorf("a packet of %d bytes after %d others", size, len(all))
		}
		p := make([]byte, size)
		if _, err := io.ReadFull(r, p); err != nil {
			return all, err
		}
		all = append(all, p)
	}
}

// tap is a packet socket that sends and receives frames on a device, below the IP layer.
type tap struct {
	fd        int
	oversized func(frame []byte) error // sends what exceeds the MTU; may be nil
}

// openTap opens a tap that receives the frames that filter accepts, or all frames if there is no filter.
func openTap(ns netns.NsHandle, device int, filter ...bpf.Instruction) (t tap, err error) {
	err = inside(ns, func() error {
		const all = unix.ETH_P_ALL<<8&0xff00 | unix.ETH_P_ALL>>8 // in network order
		t.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		err = errors.Join(
			unix.SetsockoptInt(t.fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1),
			unix.SetsockoptInt(t.fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 2*holdBytes),
			t.attach(filter),
			unix.Bind(t.fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: device}),
		)
		if err != nil {
			t.close()
		}
		return err
	})
	return t, wrap(err, "opening a packet socket")
}

func (t tap) attach(filter []bpf.Instruction) error {
	raw, err := bpf.Assemble(filter)
	if err != nil || len(raw) == 0 {
		return err
	}
	program := make([]unix.SockFilter, len(raw))
	for i, one := range raw {
		program[i] = unix.SockFilter{Code: one.Op, Jt: one.Jt, Jf: one.Jf, K: one.K}
	}
	return unix.SetsockoptSockFprog(t.fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]})
}

// close blocks for a kernel grace period, 10 to 20 ms.
func (t tap) close() { _ = unix.Close(t.fd) }

// waiting returns the packets captured so far, in either direction, without blocking.
func (t tap) waiting() (all Packets, err error) {
	buf := make([]byte, maxPacket)
	for {
		size, _, err := unix.Recvfrom(t.fd, buf, unix.MSG_DONTWAIT)
		if errors.Is(err, unix.EAGAIN) {
			return all, nil
		}
		if err != nil {
			return all, err
		}
		all = append(all, append([]byte(nil), buf[:size]...))
	}
}

// overflow returns an error if the tap's buffer had no space for some packets.
func (t tap) overflow() error {
	stats, err := unix.GetsockoptTpacketStats(t.fd, unix.SOL_PACKET, unix.PACKET_STATISTICS)
	if err == nil && stats.Drops > 0 {
		err = fmt.Errorf("%d of %d packets are lost", stats.Drops, stats.Packets)
	}
	return err
}

func (t tap) write(all Packets) error {
	lost, last := 0, error(nil)
	for _, p := range all {
		_, err := unix.Write(t.fd, p)
		if errors.Is(err, unix.EMSGSIZE) && t.oversized != nil {
			err = t.oversized(p)
		}
		if err != nil {
			lost, last = lost+1, err
		}
	}
	return wrap(last, "%d of %d packets are lost", lost, len(all))
}
