// Package offload saves user-space WireGuard a system call per VXLAN packet. The kernel passes a pod's output in packets of up
// to 64 KiB, and this package segments the TCP payload inside the VXLAN headers. It also coalesces consecutive incoming packets
// into one. This needs Linux 6.17. WireGuard's own TUN device does the same, but only for packets outside VXLAN.
package offload

import (
	"encoding/binary"
	"errors"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"
)

// Constants from linux/if_tun.h and linux/virtio_net.h that x/sys does not have yet.
const (
	tunnelGSO     = 0x180 // TUN_F_UDP_TUNNEL_GSO, TUN_F_UDP_TUNNEL_GSO_CSUM
	gsoTunnelIPv4 = 0x20  // VIRTIO_NET_HDR_GSO_UDP_TUNNEL_IPV4
)

// headerSize is the size of struct virtio_net_hdr_v1_hash_tunnel, which precedes each packet and is little-endian.
const headerSize = 24

// device is a TUN device with segmentation and coalescing of VXLAN packets.
type device struct {
	tun.Device
	raw syscall.RawConn
	in  [headerSize + 1<<16]byte // buffer for Read, which is never called concurrently

	writing    sync.Mutex // each peer's packets are written by a separate goroutine
	header     [headerSize]byte
	out        [][]byte
	noCoalesce bool // the kernel rejects coalesced packets
}

// Over wraps native with tunnel offloads, or returns native itself if the kernel lacks them. native must not be up yet.
func Over(native tun.Device) (tun.Device, error) {
	raw, err := native.File().SyscallConn()
	if err != nil {
		return nil, err
	}
	able := false
	err = raw.Control(func(fd uintptr) {
		const plain = unix.TUN_F_CSUM | unix.TUN_F_TSO4
		able = unix.IoctlSetInt(int(fd), unix.TUNSETOFFLOAD, plain|tunnelGSO) == nil &&
			unix.IoctlSetPointerInt(int(fd), unix.TUNSETVNETHDRSZ, headerSize) == nil
	})
	if err != nil || !able {
		return native, err
	}
	return &device{Device: native, raw: raw}, nil
}

// Read implements [tun.Device].
func (d *device) Read(bufs [][]byte, sizes []int, offset int) (int, error) {
	n, err := d.File().Read(d.in[:])
	if errors.Is(err, unix.EBADFD) {
		return 0, os.ErrClosed
	}
	if err != nil || n < headerSize {
		return 0, err
	}
	packet, le := d.in[headerSize:n], binary.LittleEndian
	flags, kind, size, start, at := d.in[0], d.in[1], le.Uint16(d.in[4:]), le.Uint16(d.in[6:]), le.Uint16(d.in[8:])
	if kind == unix.VIRTIO_NET_HDR_GSO_NONE {
		if flags&unix.VIRTIO_NET_HDR_F_NEEDS_CSUM != 0 && !finish(packet, int(start), int(at)) {
			return 0, nil
		}
		sizes[0] = copy(bufs[0][offset:], packet)
		return 1, nil
	}
	if kind&^gsoTunnelIPv4 != unix.VIRTIO_NET_HDR_GSO_TCPV4 {
		return 0, nil // the device has offered nothing else
	}
	return cut(packet, int(size), bufs, sizes, offset), nil
}

// Write implements [tun.Device].
func (d *device) Write(bufs [][]byte, offset int) (written int, err error) {
	d.writing.Lock()
	defer d.writing.Unlock()
	for len(bufs) > 0 {
		n := 1
		if !d.noCoalesce {
			n = join(bufs, offset)
		}
		if e := d.put(bufs[:n], offset); e != nil {
			d.noCoalesce = d.noCoalesce || n > 1 && errors.Is(e, unix.EINVAL)
			err = errors.Join(err, e)
		} else {
			written += n
		}
		bufs = bufs[n:]
	}
	return written, err
}

// put writes packets that can be coalesced as a single packet.
func (d *device) put(bufs [][]byte, offset int) error {
	clear(d.header[:])
	d.out = append(d.out[:0], d.header[:], bufs[0][offset:])
	if len(bufs) > 1 {
		tcp, data := parts(bufs[0][offset:])
		size, length := len(bufs[0])-offset-data, len(bufs[0])-offset
		for _, b := range bufs[1:] {
			d.out = append(d.out, b[offset+data:])
			length += len(b) - offset - data
		}
		last := bufs[len(bufs)-1][offset:]
		lengthen(bufs[0][offset:], length, last[tcp+flagsAt]&psh)
		le := binary.LittleEndian
		d.header[0], d.header[1] = unix.VIRTIO_NET_HDR_F_NEEDS_CSUM, unix.VIRTIO_NET_HDR_GSO_TCPV4|gsoTunnelIPv4
		// The kernel finds the UDP header by itself (ip_rcv_core), but rejects an offset that leaves no room for an Ethernet
		// header.
		const udp = 14 + ipv4
		for i, value := range []int{data, size, tcp, checksumAt, 0, 0, 0, 0, 0, udp, outer} { // 16-bit fields, from offset 2
			le.PutUint16(d.header[2+2*i:], uint16(value))
		}
	}
	var failed error
	err := d.raw.Write(func(fd uintptr) bool {
		_, failed = unix.Writev(int(fd), d.out)
		return !errors.Is(failed, unix.EAGAIN)
	})
	if err == nil && errors.Is(failed, unix.EBADFD) {
		err = os.ErrClosed
	}
	return errors.Join(err, failed)
}
