package transport

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"net"
	"net/netip"
	"time"
)

// A joining host listens where its agent will, and the admitting node sends it datagrams from a new port. So they arrive only if
// the host can be reached without having sent first. The reply is half a hash of the datagram, which no other service gives, and then
// the address that it came from.
const (
	nonceSize = sha256.Size // a reply is no longer than its cause
	proofSize = nonceSize - net.IPv6len
	// dialBackTimeout is how long a joining host has to reply.
	dialBackTimeout = 3 * time.Second
	dialBackEvery   = 200 * time.Millisecond
)

// ErrNoRoute means that this host can't send to any of the addresses.
var ErrNoRoute = errors.New("this host has no route there")

// answerDialBacks replies at addr until stop is called. It returns no nonce if it can't listen there.
func answerDialBacks(addr netip.AddrPort) (nonce []byte, stop func()) {
	socket, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(addr))
	if err != nil {
		return nil, func() {}
	}
	nonce, done := make([]byte, nonceSize), make(chan struct{})
	rand.Read(nonce)
	reply := sha256.Sum256(nonce)
	go func() {
		defer close(done)
		for buffer := make([]byte, nonceSize+1); ; {
			n, from, err := socket.ReadFromUDPAddrPort(buffer)
			if err != nil {
				return
			}
			if bytes.Equal(buffer[:n], nonce) {
				*(*[net.IPv6len]byte)(reply[proofSize:]) = from.Addr().As16()
				_, _ = socket.WriteToUDPAddrPort(reply[:], from) // like a loss on the way
			}
		}
	}()
	return nonce, func() {
		_ = socket.Close()
		<-done
	}
}

// DialBack fails unless the host that sent the request replies at one of the addresses. from is the source address, if valid, and seen is
// what the host has got in its place.
func (r EnrolRequest) DialBack(ctx context.Context, from netip.Addr, to []netip.AddrPort) (seen netip.Addr, _ error) {
	if len(r.Nonce) != nonceSize {
		return seen, errors.New("the request has no nonce")
	}
	socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: from.AsSlice()})
	if err != nil {
		return seen, err
	}
	defer socket.Close()
	want, buffer := sha256.Sum256(r.Nonce), make([]byte, nonceSize+1)
	for end := time.Now().Add(dialBackTimeout); time.Now().Before(end) && ctx.Err() == nil; {
		_ = socket.SetDeadline(time.Now().Add(dialBackEvery)) // the socket is open
		sent := false
		for _, addr := range to {
			_, err := socket.WriteToUDPAddrPort(r.Nonce, addr)
			sent = sent || err == nil
		}
		if !sent {
			return seen, ErrNoRoute
		}
		for n, err := 0, error(nil); err == nil; n, err = socket.Read(buffer) {
			if n == nonceSize && bytes.HasPrefix(buffer, want[:proofSize]) {
				return netip.AddrFrom16([net.IPv6len]byte(buffer[proofSize:])).Unmap(), nil
			}
		}
	}
	return seen, ErrUnreachable
}
