package wan

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

const (
	// headerSize is that of struct virtio_net_hdr (linux/virtio_net.h), which is before each packet of a device.
	headerSize = 10
	// maxBurst bounds what a kernel hands over as one: more than quic-go sends at once (20 KiB).
	maxBurst = 32 << 10
	// fast is from which rate on packets may share a delay: at most 2.6 ms of the link's time then.
	fast = Rate(100e6)
)

// single says whether a link has to see each packet by itself.
func (c Conditions) single() bool {
	return c.Loss+c.Reorder+c.Duplicate+c.Corrupt > 0 || c.Jitter > 0 || c.MTU > 0 || c.Rate > 0 && c.Rate < fast
}

// allowBursts lets the kernel hand over packets of one connection together, as it does to a network card that splits them, or has it split
// them itself. A packet costs the machine several times as much as its bytes.
func allowBursts(device int, on bool) {
	if !on {
		_ = unix.IoctlSetInt(device, unix.TUNSETOFFLOAD, 0) // it isn't a TUN device, and never had any
		return
	}
	const tcp, udp = unix.TUN_F_CSUM | unix.TUN_F_TSO4 | unix.TUN_F_TSO6, unix.TUN_F_USO4 | unix.TUN_F_USO6
	if unix.IoctlSetInt(device, unix.TUNSETOFFLOAD, tcp|udp) != nil { // before Linux 6.2
		_ = unix.IoctlSetInt(device, unix.TUNSETOFFLOAD, tcp)
	}
}

// packets tells how many packets a frame of a device is on a wire, and their bytes.
func packets(frame []byte) (n, size int) {
	ip := frame[headerSize:]
	kind, payload := frame[1]&^unix.VIRTIO_NET_HDR_GSO_ECN, int(binary.NativeEndian.Uint16(frame[4:]))
	headers := int(binary.NativeEndian.Uint16(frame[6:])) // the transport's begins there
	switch {
	case kind == unix.VIRTIO_NET_HDR_GSO_NONE || payload == 0:
		return 1, len(ip)
	case kind == unix.VIRTIO_NET_HDR_GSO_UDP_L4:
		headers += 8
	case headers+12 < len(ip):
		headers += int(ip[headers+12]>>4) * 4
	}
	n = max(1, (len(ip)-headers+payload-1)/payload)
	return n, len(ip) + (n-1)*headers
}
