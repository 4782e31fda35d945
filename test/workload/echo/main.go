// Command echo answers with what it was asked, over TCP and over UDP, at the port that is its argument. Of a datagram it
// replaces the eight bytes from the ninth on by when it got it, in nanoseconds since 1970, big-endian; shorter ones are as they were.
// The datagram "call tcp4" or "call udp4" makes it connect to the sender's address and port, and answer on that connection.
package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintf(os.Stderr, "usage: %s ADDRESS\n", os.Args[0])
		os.Exit(2)
	}
	fmt.Fprintln(os.Stderr, "echo:", serve(os.Args[1]))
	os.Exit(1)
}

// serve ends only if it can't go on.
func serve(address string) error {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // CRIU can't dump such sockets
	tcp, err := config.Listen(context.Background(), "tcp4", address)
	if err != nil {
		return err
	}
	config.Control = widen
	udp, err := config.ListenPacket(context.Background(), "udp4", address)
	if err != nil {
		return err
	}
	ended := make(chan error)
	go func() { ended <- accept(tcp) }()
	go func() { ended <- datagrams(udp.(*net.UDPConn)) }()
	return <-ended
}

// widen lets datagrams wait for a processor: what is lost then is lost on the way. It needs CAP_NET_ADMIN.
func widen(_, _ string, socket syscall.RawConn) error {
	var failed error
	err := socket.Control(func(fd uintptr) {
		failed = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 16<<20)
	})
	return errors.Join(err, failed)
}

func accept(l net.Listener) error {
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		go answer(conn)
	}
}

// answer serves one connection until it ends. It doesn't splice: pipes would only be more for CRIU to dump.
func answer(conn net.Conn) {
	defer conn.Close()
	buf := make([]byte, 4096)
	for {
		n, err := conn.Read(buf)
		if err != nil {
			return
		}
		if _, err := conn.Write(buf[:n]); err != nil {
			return
		}
	}
}

// call opens a connection and serves it.
func call(network, address string) {
	var dialer net.Dialer
	if network == "udp4" {
		dialer.Control = widen
	}
	conn, err := dialer.DialContext(context.Background(), network, address)
	if err != nil {
		fmt.Fprintln(os.Stderr, "echo:", err)
		return
	}
	if udp, ok := conn.(*net.UDPConn); ok {
		defer udp.Close()
		_, _ = udp.Write([]byte("hello")) // tells the other end where to send
		_ = datagrams(udp)                // ends when the other end has gone
		return
	}
	answer(conn)
}

func datagrams(conn *net.UDPConn) error {
	buf := make([]byte, 64<<10)
	for {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if err != nil {
			return err
		}
		if network, ok := bytes.CutPrefix(buf[:n], []byte("call ")); ok {
			go call(string(network), from.String())
			continue
		}
		if n >= 16 {
			binary.BigEndian.PutUint64(buf[8:], uint64(time.Now().UnixNano()))
		}
		if conn.RemoteAddr() != nil {
			_, err = conn.Write(buf[:n])
		} else {
			_, err = conn.WriteToUDPAddrPort(buf[:n], from)
		}
		if errors.Is(err, net.ErrClosed) {
			return err // any other is the asker's: it has gone
		}
	}
}
