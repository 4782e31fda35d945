package backlog

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/drover-mesh/drover/internal/inet"
)

const (
	// refillTimeout limits a refill. Packets on the loopback device usually arrive within the call that sends them.
	refillTimeout = 5 * time.Second
	// segmentSize fits the loopback device, and wastes little of a socket's buffer.
	segmentSize = 60 << 10
	dataMark    = assignMark + 1
)

// RefillMarks returns the marks of the packets of Refill. They must not be tracked: NAT would take a tracked one from its new socket
// (nf_nat_ipv4_local_in).
func RefillMarks() []uint32 { return []uint32{assignMark, dataMark} }

// Outside is a TCP connection from another host that waits to be accepted. Checkpoints store it.
type Outside struct {
	Client netip.AddrPort `json:"client"`
	Server netip.AddrPort `json:"server"`
	Data   []byte         `json:"data,omitempty"` // all that has arrived
	Handshake
}

// Handshake is what both ends of a TCP connection have agreed on. The server has sent nothing since.
type Handshake struct {
	ClientSequence uint32 `json:"client_sequence"` // of the first byte of data
	ServerSequence uint32 `json:"server_sequence"`
	Shutdown       bool   `json:"shutdown,omitempty"` // the client's FIN has arrived
	Window         uint32 `json:"window"`             // the client's, in bytes
	MSS            uint16 `json:"mss"`
	SACK           bool   `json:"sack,omitempty"`
	Scaling        bool   `json:"scaling,omitempty"`
	ClientScale    uint8  `json:"client_scale,omitempty"`
	ServerScale    uint8  `json:"server_scale,omitempty"`
	Timestamps     bool   `json:"timestamps,omitempty"`
	ClientTime     uint32 `json:"client_time,omitempty"` // the latest timestamp of each end
	ServerTime     uint32 `json:"server_time,omitempty"`
	RTT            uint32 `json:"rtt,omitempty"` // in milliseconds
}

// CheckRefill returns nil if Refill works on this host.
func (r *Reader) CheckRefill() error {
	_, err := r.assigner()
	return err
}

func (r *Reader) assigner() (program *ebpf.Program, err error) {
	if err := r.with(func(k *kernel) { program, err = k.assigner, k.noAssigner }); err != nil {
		return nil, err
	}
	return program, err
}

// Refill puts connections into accept queues, in order. The calling thread must be in their network namespace, where no
// process may run. listeners are the descriptors of those queues, which need room for all. unread returns how many bytes each
// connection of the namespace has received, by server and client. A FIN counts as one.
func (r *Reader) Refill(listeners []int, all []Outside, unread func() (map[[2]netip.AddrPort]uint32, error)) (err error) {
	program, err := r.assigner()
	if err != nil {
		return err
	}
	if setting, _ := os.ReadFile("/proc/sys/net/ipv4/tcp_syncookies"); strings.TrimSpace(string(setting)) == "0" {
		return errors.New("the pod has net.ipv4.tcp_syncookies=0: turn that on, or move the pod when it is less busy")
	}
	const loopback = 1
	hook, err := link.AttachTCX(link.TCXOptions{Interface: loopback, Program: program, Attach: ebpf.AttachTCXIngress})
	if err != nil {
		return fmt.Errorf("attaching a program to the loopback device: %w", err)
	}
	defer func() { go hook.Close() }() //nolint:errcheck // it waits for a kernel grace period, which the pod should not
	largest := slices.MaxFunc(all, func(a, b Outside) int { return len(a.Data) - len(b.Data) })
	for _, fd := range listeners { // the client will not send again what the source has acknowledged
		shrink, growErr := growBuffer(fd, 4*len(largest.Data))
		if growErr != nil {
			return fmt.Errorf("enlarging a listener's buffer: %w", growErr)
		}
		defer func() { err = errors.Join(err, shrink()) }()
	}
	for end, pause := time.Now().Add(refillTimeout), time.Duration(0); time.Now().Before(end); pause += time.Millisecond {
		time.Sleep(pause)
		received, err := unread()
		if err != nil {
			return err
		}
		if done, err := advance(all, received); done || err != nil {
			return err
		}
	}
	return errors.New("the kernel has not taken all of them back")
}

// advance sends what the connections still lack. Data waits until its connection exists, or it would cause a reset.
func advance(all []Outside, received map[[2]netip.AddrPort]uint32) (done bool, err error) {
	done = true
	for _, o := range all {
		switch n, exists := received[[2]netip.AddrPort{o.Server, o.Client}]; {
		case !exists:
			done, err = false, o.send(inet.Segment{Options: o.handshakeOptions()}, assignMark)
		case int(n) < len(o.Data) || int(n) == len(o.Data) && o.Shutdown:
			done, err = false, o.sendFrom(int(n))
		}
		if err != nil {
			return false, err
		}
	}
	return done, nil
}

// sendFrom sends the data after an offset, and then the FIN, if any.
func (o Outside) sendFrom(offset int) error {
	for part := range slices.Chunk(o.Data[offset:], segmentSize) {
		if err := o.send(inet.Segment{Sequence: uint32(offset), Flags: inet.PSH, Options: o.timestamps(0), Data: part}, dataMark); err != nil {
			return err
		}
		offset += len(part)
	}
	if !o.Shutdown {
		return nil
	}
	return o.send(inet.Segment{Sequence: uint32(offset), Flags: inet.FIN, Options: o.timestamps(0)}, dataMark)
}

// send sends a segment as if from the client. Its sequence number counts from the first byte of data.
func (o Outside) send(s inet.Segment, mark int) error {
	s.From, s.To, s.Sequence, s.Ack, s.Flags = o.Client, o.Server, o.ClientSequence+s.Sequence, o.ServerSequence, s.Flags|inet.ACK
	s.Window = uint16(min(o.Window>>o.ClientScale, math.MaxUint16))
	return inet.Inject(o.Server.Addr(), inet.Packet(o.Client.Addr(), o.Server.Addr(), unix.IPPROTO_TCP, s.Bytes()), mark)
}

// timestamps returns that option, if the connection has it. The age of its echo becomes the server's first RTT sample.
func (o Outside) timestamps(age uint32) []byte {
	if !o.Timestamps {
		return nil
	}
	return inet.Timestamps(o.ClientTime, o.ServerTime-age)
}

// growBuffer gives a listener's new connections a receive buffer of at least that size, which the kernel still tunes.
func growBuffer(fd, least int) (undo func() error, err error) {
	size, sizeErr := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF)
	locks, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK)
	if err := errors.Join(sizeErr, err); err != nil || size >= least {
		return func() error { return nil }, err
	}
	set := func(size int) error { // the kernel doubles it
		return errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, size/2), unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BUF_LOCK, locks))
	}
	return func() error { return set(size) }, set(least)
}
