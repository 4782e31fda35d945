package sockets

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	skinet "github.com/checkpoint-restore/go-criu/v8/crit/images/sk-inet"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/drover-mesh/drover/internal/inet"
)

const (
	// maxResentConnections and maxResentSegments, for each of those, limit what is sent outside congestion control.
	maxResentConnections, maxResentSegments = 1024, 4
	// maxResentSize is the most bytes of options and data in a segment. It fits the smallest MTU of IPv6.
	maxResentSize = 1220
)

// Resend retransmits the oldest data that a pod's peers had not acknowledged at the dump. A restored socket has no RTT sample,
// so it would wait a second or more before it did that itself. The pod must just have resumed from these images.
func Resend(p Pod) error {
	tcp, err := p.listTCP()
	if err != nil {
		return err
	}
	saved, _, err := p.readRecord()
	if err != nil {
		return err
	}
	tcp.nat = saved.Filter.nat()
	waiting := maps.Clone(tcp.connections)
	maps.DeleteFunc(waiting, func(_ endpoints, s tcpSocket) bool { return s.unsent == 0 || tcp.internal(s) })
	if len(waiting) == 0 {
		return nil
	}
	return inNetwork(p.NetNS, func(*thread) error {
		var errs []error
		left := maxResentConnections
		for _, c := range p.Containers {
			var inodes map[endpoints]uint32
			errs = append(errs, readImage(c.Images, "files.img", func(image []byte) (err error) {
				inodes, err = parseConnections(image, stateEstablished, stateCloseWait)
				return err
			}))
			for ends, inode := range inodes {
				if _, waits := waiting[ends]; waits && left > 0 {
					left--
					errs = append(errs, resend(ends, c.Images, inode))
				}
			}
		}
		return errors.Join(errs...)
	})
}

// parseConnections returns the inodes of the TCP connections in files.img that are in one of the states.
func parseConnections(image []byte, states ...uint32) (map[endpoints]uint32, error) {
	endpoint := func(words []uint32, port uint32) netip.AddrPort {
		raw, _ := binary.Append(nil, binary.NativeEndian, words) // fails only for other types
		addr, _ := netip.AddrFromSlice(raw)                      // an invalid address matches no socket
		return netip.AddrPortFrom(addr.Unmap(), uint16(port))
	}
	all := map[endpoints]uint32{}
	return all, eachFile(image, fileInetSocket, func(message []byte) error {
		var e skinet.InetSkEntry
		err := proto.Unmarshal(message, &e)
		if err == nil && e.GetProto() == unix.IPPROTO_TCP && slices.Contains(states, e.GetState()) {
			all[endpoints{endpoint(e.GetSrcAddr(), e.GetSrcPort()), endpoint(e.GetDstAddr(), e.GetDstPort())}] = e.GetIno()
		}
		return err
	})
}

// resend uses a raw socket, so the segments take the same routes and filters as the pod's own.
func resend(ends endpoints, images string, inode uint32) error {
	var segments [][]byte
	err := readImage(images, streamImage(inode), func(image []byte) (err error) {
		segments, err = unacknowledged(ends, image)
		return err
	})
	if err != nil || len(segments) == 0 {
		return err
	}
	family := unix.AF_INET6
	if ends.local.Addr().Is4() {
		family = unix.AF_INET
	}
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_TCP)
	if err != nil {
		return fmt.Errorf("opening a raw socket: %w", err)
	}
	defer unix.Close(fd)
	err = unix.Bind(fd, sockaddr(family, netip.AddrPortFrom(ends.local.Addr(), 0)))
	for i := 0; i < len(segments) && err == nil; i++ {
		err = unix.Sendto(fd, segments[i], 0, sockaddr(family, netip.AddrPortFrom(ends.remote.Addr(), 0)))
	}
	if err != nil {
		return fmt.Errorf("sending to %s: %w", ends.remote, err)
	}
	return nil
}

// unacknowledged rebuilds the first segments that were in flight (RFC 9293, section 3.1) from a tcp-stream image.
func unacknowledged(ends endpoints, image []byte) (segments [][]byte, err error) {
	const hasTimestamps = 1
	data, e, err := parseSendQueue(image)
	if err == nil {
		data, _, err = cut(data, e.GetOutqLen()-e.GetUnsqLen())
	}
	if err != nil {
		return nil, err
	}
	var options []byte
	if e.GetOptMask()&hasTimestamps != 0 { // RFC 7323. The peer's echo gives the socket its first RTT sample
		options = inet.Timestamps(e.GetTimestamp(), 0)
	}
	size := max(int(min(e.GetMssClamp(), maxResentSize))-len(options), 1)
	sequence := e.GetOutqSeq() - e.GetOutqLen()
	for part := range slices.Chunk(data[:min(len(data), maxResentSegments*size)], size) {
		s := inet.Segment{
			From: ends.local, To: ends.remote, Sequence: sequence, Ack: e.GetInqSeq(), Flags: inet.ACK | inet.PSH, Window: windowOf(e), Options: options, Data: part,
		}
		segments, sequence = append(segments, s.Bytes()), sequence+uint32(len(part))
	}
	return segments, nil
}
