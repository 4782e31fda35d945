// Package echo proves that the overlay carries frames between two nodes, in both directions.
//
// A probe is an Ethernet frame of its own type. So it takes the path of pod traffic, through VXLAN and any tunnel, but needs no
// pod, no route and no open port inside the overlay.
package echo

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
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

// Passes reports whether the node with that underlay address answers a probe in time.
func Passes(ctx context.Context, node netip.Addr, timeout time.Duration) (bool, error) {
	conn, to, err := open()
	if err != nil {
		return false, err
	}
	defer conn.Close()
	probe, frame := append([]byte{question}, rand.Text()[:frameSize-1]...), make([]byte, frameSize)
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline) && ctx.Err() == nil; {
		_ = conn.Sendto(ctx, probe, 0, to(node)) // like a loss on the way
		round, cancel := context.WithTimeout(ctx, resendEvery)
		for round.Err() == nil {
			if n, _, err := conn.Recvfrom(round, frame, 0); err == nil && n == frameSize && frame[0] == answer && bytes.Equal(frame[1:], probe[1:]) {
				cancel()
				return true, nil
			}
		}
		cancel()
	}
	return false, ctx.Err()
}
