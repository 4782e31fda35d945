// Package backlog reads the connections that wait in a listener's accept queue, and the data that their clients have sent.
//
// No system call shows that data without accepting the connection, and an accepted connection can't be put back for a pod that
// keeps running. So a BPF program copies it from the kernel's socket buffers, and changes nothing. The queue must stand still
// meanwhile: the pod is frozen, and none of its packets are delivered.
//
// The package also puts connections from other hosts back into a queue. Their clients can't be made to connect again.
package backlog

import (
	"errors"
	"fmt"
	"sync"
)

const (
	maxListLength = 1 << 16  // connections of a listener, and buffers of a connection
	maxBytes      = 64 << 20 // of all connections of a listener
)

// Connection is the server's end of a connection that was not accepted yet.
type Connection struct {
	Messages [][]byte // what the client has sent, in order

	UID, GID    uint32 // of a unix socket's client
	Descriptors bool   // a unix socket's client has sent descriptors too

	Cookie uint64 // identifies a TCP socket in sock_diag(7), once that has listed it
	Next   uint32 // the TCP sequence number after Messages
	Handshake
}

// Reader reads accept queues. It needs root and a kernel with BTF. The zero value is ready to use, and safe for concurrent use.
type Reader struct {
	mu     sync.Mutex
	kernel *kernel
	err    error // why there is no kernel
}

// Check returns nil if the Reader works on this host. The first call loads and tests the program, which takes about 100 ms.
func (r *Reader) Check() error {
	return r.with(func(*kernel) {})
}

// Close unloads the program.
func (r *Reader) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := r.kernel
	r.kernel, r.err = nil, errors.New("the agent is stopping")
	if k == nil {
		return nil
	}
	return k.close()
}

func (r *Reader) with(read func(*kernel)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.kernel == nil && r.err == nil {
		r.kernel, r.err = openKernel()
	}
	err := r.err
	if err == nil {
		r.kernel.err, r.kernel.budget = nil, maxBytes
		read(r.kernel)
		err = r.kernel.err
	}
	if err != nil {
		return fmt.Errorf("reading connections that wait to be accepted: %w", err)
	}
	return nil
}

// Unix returns the queue of a listening unix socket, oldest first.
func (r *Reader) Unix(listener int) (all []Connection, err error) {
	err = r.with(func(k *kernel) {
		for _, request := range k.receiveQueue(k.sock(listener)) { // unix_stream_connect in net/unix/af_unix.c
			sock := k.uint64(request, skbSock)
			cred := k.uint64(sock, sockPeerCred)
			c := Connection{UID: k.uint32(cred, credUID), GID: k.uint32(cred, credGID), Descriptors: k.uint32(sock, unixDescriptors) > 0}
			for _, skb := range k.receiveQueue(sock) {
				c.Messages = append(c.Messages, k.payload(skb))
			}
			all = append(all, c)
		}
	})
	return all, err
}

// TCP returns the queue of a listening TCP socket, oldest first.
func (r *Reader) TCP(listener int) (all []Connection, err error) {
	err = r.with(func(k *kernel) {
		first := k.uint64(k.sock(listener)+k.offsets[acceptQueue], acceptQueueHead)
		for _, request := range k.list(first, requestNext, 0) {
			sock := k.uint64(request, requestSock)
			c := Connection{Cookie: k.uint64(sock, sockCookie), Next: k.uint32(sock, tcpUnread)}
			for _, skb := range k.receiveQueue(sock) {
				data := k.payload(skb)
				repeated := c.Next - k.uint32(skb, skbSequence) // a retransmission can overlap the buffer before it
				data = data[min(int(repeated), len(data)):]
				c.Messages, c.Next = append(c.Messages, data), c.Next+uint32(len(data))
			}
			c.Handshake = k.handshake(sock)
			c.Shutdown = k.uint32(sock, tcpReceived) == c.Next+1
			all = append(all, c)
		}
	})
	return all, err
}

// handshake reads a connection that was not accepted yet.
func (k *kernel) handshake(sock uint64) Handshake {
	options := sock + k.offsets[tcpOptions]
	return Handshake{
		ClientSequence: k.uint32(sock, tcpUnread), ServerSequence: k.uint32(sock, tcpSendNext), Window: k.uint32(sock, tcpWindow),
		MSS: uint16(k.uint32(options, optionMSS)), SACK: k.bits(options, optionSACK) != 0,
		Scaling: k.bits(options, optionScaling) != 0, ClientScale: k.bits(options, optionPeerScale), ServerScale: k.bits(options, optionOwnScale),
		Timestamps: k.bits(options, optionTimestamps) != 0, ClientTime: k.uint32(options, optionPeerTime),
		ServerTime: uint32(k.uint64(sock, tcpLastActive)/1000) + k.uint32(sock, tcpTimeOffset) + 1, RTT: k.uint32(sock, tcpRTT) >> 3 / 1000,
	}
}
