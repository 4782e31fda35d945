// Command testapp runs the server of package testapp. It prints its boot ID, and exits with status 0 on SIGTERM.
package main

import (
	"flag"
	"fmt"
	"log"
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
	// The listeners have Go's defaults, which include MPTCP where the kernel offers it, like those of real programs.
	counter := fmt.Sprint(":", testapp.CounterPort+*offset)
	tcp, err := net.Listen("tcp", counter)
	if err != nil {
		log.Fatal(err)
	}
	udp, err := net.ListenPacket("udp", counter)
	if err != nil {
		log.Fatal(err)
	}
	s := testapp.NewServer()
	terminate := make(chan os.Signal, 1)
	signal.Notify(terminate, syscall.SIGTERM)
	go func() { log.Fatal(s.ServeTCP(tcp)) }()
	go func() { log.Fatal(s.ServeUDP(udp)) }()
	go func() { log.Fatal(http.ListenAndServe(fmt.Sprint(":", testapp.HTTPPort+*offset), s)) }()
	fmt.Println("boot", s.Boot())
	<-terminate
	fmt.Println("terminated")
}
