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
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/mdlayher/socket"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/agent/route"
	"github.com/drover-mesh/drover/internal/task"
)

const (
	// etherType is the first that IEEE 802 reserves for local use.
	etherType = 0x88b5
	// A frame has one of these bytes, and then random ones that the answer repeats.
	question, answer = 1, 2
	frameSize        = 16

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
	for frame := make([]byte, frameSize); ; {
		n, from, err := conn.Recvfrom(ctx, frame, 0)
		if err != nil {
			return err
		}
		if sender, ok := from.(*unix.SockaddrLinklayer); ok && sender.Pkttype == unix.PACKET_HOST && n == frameSize && frame[0] == question {
			frame[0] = answer
			_ = conn.Sendto(ctx, frame, unix.MSG_DONTWAIT, from) // like a loss on the way
		}
	}
}

// Silent returns those of the nodes, by their underlay addresses, that answer no probe in time.
func Silent(ctx context.Context, nodes []netip.Addr, timeout time.Duration) ([]netip.Addr, error) {
	conn, to, err := open()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	waiting, frame := map[string]netip.Addr{}, make([]byte, frameSize)
	for _, node := range nodes {
		waiting[rand.Text()[:frameSize-1]] = node
	}
	for deadline := time.Now().Add(timeout); len(waiting) > 0 && time.Now().Before(deadline) && ctx.Err() == nil; {
		for nonce, node := range waiting {
			_ = conn.Sendto(ctx, append([]byte{question}, nonce...), 0, to(node)) // like a loss on the way
		}
		round, cancel := context.WithTimeout(ctx, resendEvery)
		for len(waiting) > 0 && round.Err() == nil {
			if n, _, err := conn.Recvfrom(round, frame, 0); err == nil && n == frameSize && frame[0] == answer {
				delete(waiting, string(frame[1:]))
			}
		}
		cancel()
	}
	return slices.SortedFunc(maps.Values(waiting), netip.Addr.Compare), ctx.Err()
}
