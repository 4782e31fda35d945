// Package echo proves that the overlay carries frames between two nodes, in both directions.
//
// A probe is an Ethernet frame of its own type. So it takes the path of pod traffic, through VXLAN and any tunnel, but needs no
// pod, no route and no open port inside the overlay.
package echo

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"time"

	"github.com/mdlayher/socket"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	// etherType is the first that IEEE 802 reserves for local use.
	etherType = 0x88b5
	// A frame has one of these bytes, and then random ones that the answer repeats.
	question, answer = 1, 2
	headerSize       = 16
	// An answer continues with its sender's MTU in two bytes, unless that agent is older. It is as long as its question, if it can be.
	minAnswer = headerSize + 2

	resendEvery = 200 * time.Millisecond
	reopenDelay = time.Second
)

// open returns a socket for the probes on the overlay device. to addresses a node there.
func open() (conn *socket.Conn, to func(netip.Addr) unix.Sockaddr, err error) {
	device, err := net.InterfaceByName(route.Device)
	if err != nil {
		return nil, nil, fmt.Errorf("looking for the overlay device %s: %w", route.Device, err)
	}
	if conn, err = socket.Socket(unix.AF_PACKET, unix.SOCK_DGRAM, 0, "overlay", nil); err != nil {
		return nil, nil, err
	}
	local := unix.SockaddrLinklayer{Protocol: binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, etherType)), Ifindex: device.Index}
	if err := conn.Bind(&local); err != nil {
		return nil, nil, errors.Join(err, conn.Close())
	}
	return conn, func(node netip.Addr) unix.Sockaddr {
		peer := local
		peer.Halen = uint8(copy(peer.Addr[:], route.OverlayMAC(node)))
		return &peer
	}, nil
}

// mtu returns the overlay's present MTU, or 0 if its device is being replaced.
func mtu() int {
	device, err := netlink.LinkByName(route.Device)
	if err != nil {
		return 0
	}
	return device.Attrs().MTU
}

// Answer answers other nodes' probes until ctx ends. It follows an overlay device that is missing at first, or is replaced.
func Answer(ctx context.Context, failed task.Logger) {
	for ctx.Err() == nil {
		failed.Note(ctx, answerAll(ctx))
		task.Sleep(ctx, reopenDelay)
	}
}

func answerAll(ctx context.Context) error {
	if _, err := net.InterfaceByName(route.Device); err != nil {
		return nil //nolint:nilerr // the router makes the device, and says why it can't
	}
	conn, _, err := open()
	if err != nil {
		return err
	}
	defer conn.Close()
	for frame := make([]byte, math.MaxUint16); ; {
		n, from, err := conn.Recvfrom(ctx, frame, 0)
		if err != nil {
			return err
		}
		if sender, ok := from.(*unix.SockaddrLinklayer); ok && sender.Pkttype == unix.PACKET_HOST && n >= headerSize && frame[0] == question {
			size := mtu()
			frame[0] = answer
			binary.BigEndian.PutUint16(frame[headerSize:], uint16(size))
			_ = conn.Sendto(ctx, frame[:max(min(n, size), minAnswer)], unix.MSG_DONTWAIT, from) // like a loss on the way
		}
	}
}

// A Fault is what a probe has found wrong with the path to a node.
type Fault struct {
	// Narrow means that small frames pass, but none of Size bytes, which the MTU of both ends allows. Otherwise none passes.
	Narrow bool
	Size   int
}

// Probe returns those of the nodes, by their underlay addresses, that answer no frame of the full size in time.
func Probe(ctx context.Context, nodes []netip.Addr, timeout time.Duration) (map[netip.Addr]Fault, error) {
	conn, to, err := open()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	frame := make([]byte, max(mtu(), minAnswer))
	waiting, faults := map[string]netip.Addr{}, map[netip.Addr]Fault{}
	for _, node := range nodes {
		waiting[rand.Text()[:headerSize-1]], faults[node] = node, Fault{Size: len(frame)}
	}
	for deadline := time.Now().Add(timeout); len(waiting) > 0 && time.Now().Before(deadline) && ctx.Err() == nil; {
		for nonce, node := range waiting {
			copy(frame, append([]byte{question}, nonce...))
			for _, size := range []int{headerSize, faults[node].Size} {
				_ = conn.Sendto(ctx, frame[:size], 0, to(node)) // like a loss on the way
			}
		}
		round, cancel := context.WithTimeout(ctx, resendEvery)
		for len(waiting) > 0 && round.Err() == nil {
			n, _, err := conn.Recvfrom(round, frame, 0)
			if err != nil {
				continue
			}
			nonce, theirs := readAnswer(frame[:n])
			node, asked := waiting[nonce]
			if !asked {
				continue
			}
			faults[node] = Fault{Narrow: true, Size: min(len(frame), theirs)}
			if n >= faults[node].Size {
				delete(waiting, nonce)
				delete(faults, node)
			}
		}
		cancel()
	}
	return faults, ctx.Err()
}

// readAnswer returns no nonce if the frame is not an answer, and no MTU if its sender is older.
func readAnswer(frame []byte) (nonce string, mtu int) {
	if len(frame) < headerSize || frame[0] != answer {
		return "", 0
	}
	if len(frame) >= minAnswer { // Ethernet pads with zeros
		mtu = int(binary.BigEndian.Uint16(frame[headerSize:]))
	}
	return string(frame[1:headerSize]), mtu
}
