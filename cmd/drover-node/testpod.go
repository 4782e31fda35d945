package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/drover-mesh/drover/internal/kube/install"
)

// serve is the pod that kubectl drover doctor moves. It answers each connection with its host name.
func serve(ctx context.Context) error {
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	var config net.ListenConfig
	config.SetMultipathTCP(false) // CRIU can't dump such a socket
	listener, err := config.Listen(ctx, "tcp4", fmt.Sprint(":", install.ServePort))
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
		_, _ = io.WriteString(conn, name) // the client reports a failure
		_ = conn.Close()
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
