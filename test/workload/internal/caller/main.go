// Command caller keeps opening short connections to the Redis servers that are its arguments. It answers on port 7000 with JSON:
// how many connections each address has served, and what has failed.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"time"
)

const (
	timeout   = 45 * time.Second      // of a connection; outlasts a move on a busy machine
	maxPause  = 30 * time.Millisecond // before a request; limits the load when the server is near
	maxErrors = 20
)

// endings are the ways to end a connection. Each leaves the two sockets in other states.
var endings = []func(*net.TCPConn) error{
	func(c *net.TCPConn) error { return c.Close() },
	func(c *net.TCPConn) error {
		if err := c.CloseWrite(); err != nil {
			return err
		}
		_, err := io.ReadAll(c)
		return err
	},
	func(c *net.TCPConn) error {
		if err := ask(c, "QUIT\r\n", "+OK\r\n"); err != nil {
			return err
		}
		_, err := io.ReadAll(c)
		return err
	},
}

type report struct {
	mu     sync.Mutex
	Served map[string][]int // by address and ending
	Errors []string
}

func main() {
	r := &report{Served: map[string][]int{}}
	for _, address := range os.Args[1:] {
		r.Served[address] = make([]int, len(endings))
	}
	for address := range r.Served {
		for ending := range endings {
			go r.keepCalling(address, ending)
		}
	}
	fmt.Fprintln(os.Stderr, "caller:", r.serve())
	os.Exit(1)
}

func (r *report) serve() error {
	l, err := new(net.ListenConfig).Listen(context.Background(), "tcp4", ":7000")
	if err != nil {
		return err
	}
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		r.mu.Lock()
		_ = json.NewEncoder(c).Encode(r) // the reader notices a failure
		r.mu.Unlock()
		_ = c.Close()
	}
}

func (r *report) keepCalling(address string, ending int) {
	for failed := 0; failed < maxErrors; {
		err := call(address, endings[ending])
		r.mu.Lock()
		if err == nil {
			r.Served[address][ending]++
		} else {
			r.Errors = append(r.Errors, fmt.Sprint(time.Now().Format("15:04:05.000 "), err))
		}
		failed = len(r.Errors)
		r.mu.Unlock()
	}
}

func call(address string, end func(*net.TCPConn) error) error {
	dialer := net.Dialer{Deadline: time.Now().Add(timeout)}
	c, err := dialer.DialContext(context.Background(), "tcp4", address)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetDeadline(dialer.Deadline); err != nil {
		return err
	}
	for range 2 {
		if err := ask(c, "PING\r\n", "+PONG\r\n"); err != nil {
			return err
		}
	}
	return end(c.(*net.TCPConn))
}

func ask(c net.Conn, request, want string) error {
	time.Sleep(rand.N(maxPause))
	if _, err := io.WriteString(c, request); err != nil {
		return err
	}
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil {
		return err
	}
	if string(got) != want {
		return fmt.Errorf("%v has answered %q with %q", c.RemoteAddr(), request, got)
	}
	return nil
}
