// Command testapp runs the server of package testapp. It prints its boot ID, and exits with status 0 on SIGTERM.
package main

import (
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"github.com/drover-mesh/drover/test/testapp"
)

func main() {
	offset := flag.Int("offset", 0, "added to both ports, for further containers of a pod")
	flag.Parse()
	if err := serve(*offset); err != nil {
		fmt.Fprintln(os.Stderr, "testapp:", err)
		os.Exit(1)
	}
}

// serve listens with Go's defaults, as real programs do. They include MPTCP where the kernel offers it.
func serve(offset int) error {
	counter := fmt.Sprint(":", testapp.CounterPort+offset)
	tcp, err := net.Listen("tcp", counter)
	if err != nil {
		return err
	}
	udp, err := net.ListenPacket("udp", counter)
	if err != nil {
		return err
	}
	s := testapp.NewServer()
	terminate, failed := make(chan os.Signal, 1), make(chan error, 3)
	signal.Notify(terminate, syscall.SIGTERM)
	go func() { failed <- s.ServeTCP(tcp) }()
	go func() { failed <- s.ServeUDP(udp) }()
	go func() { failed <- http.ListenAndServe(fmt.Sprint(":", testapp.HTTPPort+offset), s) }()
	fmt.Println("boot", s.Boot())
	select {
	case err := <-failed:
		return err
	case <-terminate:
		fmt.Println("terminated")
		return nil
	}
}
