package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/drover-mesh/drover/internal/kube/install"
	"github.com/drover-mesh/drover/internal/task"
)

// serve is the pod that kubectl drover doctor moves. It answers [install.Dial] and [install.Follow].
func serve(ctx context.Context) error {
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	var dialed atomic.Bool
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return accept(ctx, install.ServePort, func(conn net.Conn) {
			dialed.Store(true)
			_, _ = io.WriteString(conn, name) // the client reports a failure
		})
	})
	g.Go(func() error {
		return accept(ctx, install.FollowPort, func(conn net.Conn) {
			for b := make([]byte, 1); b[0] != last; {
				if _, err := conn.Read(b); err != nil {
					return
				}
				if dialed.Load() {
					b[0] = last
				}
				_, _ = conn.Write(b) // the next read fails too
			}
		})
	})
	return g.Wait()
}

// last is the answer that ends a Follow.
const last = 1

// accept handles the connections to a port until ctx ends.
func accept(ctx context.Context, port int, handle func(net.Conn)) error {
	var handlers sync.WaitGroup
	defer handlers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var config net.ListenConfig
	config.SetMultipathTCP(false) // CRIU can't dump such a socket
	listener, err := config.Listen(ctx, "tcp4", fmt.Sprint(":", port))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	for {
		conn, err := listener.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		handlers.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			handle(conn)
		})
	}
}

const dialTimeout = 15 * time.Second

// dial checks that the address args[0] answers with the host name args[1].
func dial(ctx context.Context, args []string) error {
	if len(args) != 2 {
		return errors.New("usage: drover-node dial ADDRESS HOSTNAME")
	}
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp4", args[0])
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(dialTimeout)) // a failure shows in the read
	const maxHostname = 64
	answer, err := io.ReadAll(io.LimitReader(conn, maxHostname))
	if err == nil && string(answer) != args[1] {
		err = fmt.Errorf("%s is %q, not the moved pod %s", args[0], answer, args[1])
	}
	return err
}

const (
	followEvery = 20 * time.Millisecond
	// followTimeout limits the wait for one answer. It outlasts the pause of a move on a busy node.
	followTimeout = time.Minute
)

// follow is [install.Follow].
func follow(ctx context.Context, args []string) error {
	if len(args) != 1 {
		return errors.New("usage: drover-node follow ADDRESS")
	}
	var conn net.Conn
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	err := task.Poll(dialing, followEvery, func(ctx context.Context) (err error) { // a Running server may not listen yet
		conn, err = new(net.Dialer).DialContext(ctx, "tcp4", args[0])
		return err
	})
	if err != nil {
		return err
	}
	defer conn.Close()
	var longest time.Duration
	for b, first := make([]byte, 1), true; b[0] != last && task.Sleep(ctx, followEvery); first = false {
		asked := time.Now()
		_ = conn.SetDeadline(asked.Add(followTimeout)) // a failure shows in the read
		if _, err = conn.Write(b); err == nil {
			_, err = conn.Read(b)
		}
		if err != nil {
			return err
		}
		if longest = max(longest, time.Since(asked)); first {
			fmt.Println("connected")
		}
	}
	fmt.Println(longest)
	return ctx.Err()
}
