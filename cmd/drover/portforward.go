package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/portforward"
	"github.com/drover-mesh/drover/internal/task"
)

// maxForwarded limits the connections of one port-forward. Further ones wait to be accepted.
const maxForwarded = 256

func (c *cli) portForwardCommand() *cobra.Command {
	var addresses []string
	cmd := &cobra.Command{
		Use:   "port-forward POD [LOCAL:]PORT...",
		Short: "Forward local ports to a pod",
		Long: `Listens on this machine, and passes each TCP connection on to a pod through the agents. Connections survive moves of the
pod. With --context it works from any machine that reaches a server.

For a workload or a Service, drover picks a ready pod, and another once that is gone. The port is then the Service's.
The program must listen on the pod's address, not only on 127.0.0.1.`,
		Example: "  drover port-forward redis 6379\n  drover port-forward svc/web 8080:http -n shop\n  drover port-forward deploy/web :8080",
		Args: func(cmd *cobra.Command, args []string) error {
			_, _, err := c.forwardArguments(args)
			return err
		},
		RunE: c.query(func(ctx context.Context, client *api.Client, args []string) error {
			target, pairs, _ := c.forwardArguments(args)
			f := &forwarder{cli: c, lookup: client, target: target, slots: make(chan struct{}, maxForwarded)}
			return f.run(ctx, addresses, pairs)
		}),
	}
	cmd.Flags().StringSliceVar(&addresses, "address", []string{"localhost"}, "local `addresses` to listen on; whoever reaches them reaches the pod")
	c.addSelection(cmd)
	return annotate(cmd, podsKey, ownPods)
}

// A forwarder is one run of port-forward.
type forwarder struct {
	*cli
	lookup *api.Client
	target string
	slots  chan struct{}

	mu sync.Mutex // for the output
}

// A forwarded port is a listener in JSON and YAML.
type forwardedPort struct {
	Local string `json:"local"`
	Pod   string `json:"pod"`
	Port  uint32 `json:"port"`
}

func (f *forwarder) run(ctx context.Context, addresses []string, pairs []portPair) error {
	var serving sync.WaitGroup
	defer serving.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var all []forwardedPort
	for _, pair := range pairs {
		target, err := f.resolve(ctx, pair.remote)
		if err != nil {
			return err
		}
		check, err := f.lookup.ForwardPort(ctx, &droverv1.PortTarget{Pod: target.GetPod()})
		if err != nil {
			return err
		}
		if err := check.Wait(); err != nil {
			return err
		}
		listeners, err := listenLocally(ctx, addresses, pair.local)
		if err != nil {
			return err
		}
		current := new(atomic.Pointer[droverv1.PortTarget])
		current.Store(target)
		for _, l := range listeners {
			all = append(all, forwardedPort{l.Addr().String(), target.GetPod(), target.GetPort()})
			serving.Go(func() { f.accept(ctx, l, pair.remote, current) })
		}
	}
	f.mu.Lock()
	err := f.print(map[string]any{"ports": all}, func(w io.Writer) error {
		for _, p := range all {
			fmt.Fprintf(w, "Forwarding from %s -> %d\n", p.Local, p.Port) // scripts for kubectl wait for this line
		}
		return nil
	})
	f.mu.Unlock()
	if err == nil {
		<-ctx.Done()
	}
	return cmp.Or(err, ctx.Err())
}

// listenLocally listens until ctx ends. "localhost" stands for 127.0.0.1, and for ::1 if the machine has that.
func listenLocally(ctx context.Context, addresses []string, port uint16) (listeners []*net.TCPListener, _ error) {
	listen := func(host string) error {
		addr, err := netip.ParseAddr(host)
		if err != nil {
			return usageError{fmt.Errorf("--address %.64q is neither localhost nor an IP address", host), ""}
		}
		l, err := net.ListenTCP(map[bool]string{true: "tcp4", false: "tcp6"}[addr.Is4()], net.TCPAddrFromAddrPort(netip.AddrPortFrom(addr, port)))
		if err != nil {
			return api.Errorf(api.FailedPrecondition, "", "%w", err).WithCure("choose another local port as LOCAL:PORT, or any as :PORT")
		}
		context.AfterFunc(ctx, func() { l.Close() })
		bound, _ := l.Addr().(*net.TCPAddr)
		listeners, port = append(listeners, l), bound.AddrPort().Port()
		return nil
	}
	for _, host := range addresses {
		if err := listen(strings.Replace(host, "localhost", "127.0.0.1", 1)); err != nil {
			return nil, err
		}
		if host == "localhost" {
			_ = listen("::1") // the host may have no IPv6
		}
	}
	if len(listeners) == 0 {
		return nil, usageError{errors.New("--address is empty"), ""}
	}
	return listeners, nil
}

func (f *forwarder) accept(ctx context.Context, l *net.TCPListener, remote string, current *atomic.Pointer[droverv1.PortTarget]) {
	var serving sync.WaitGroup
	defer serving.Wait()
	for {
		tcp, err := l.AcceptTCP()
		if err != nil {
			if !task.Sleep(ctx, time.Second/10) { // the process may be out of descriptors for a moment
				return
			}
			continue
		}
		f.slots <- struct{}{}
		serving.Go(func() {
			defer func() { <-f.slots }()
			if err := f.serve(ctx, portforward.NewConn(tcp), remote, current); err != nil && ctx.Err() == nil {
				f.mu.Lock()
				defer f.mu.Unlock()
				f.warnf("the connection from %s has failed: %s", tcp.RemoteAddr(), strings.TrimSuffix(err.Error()+"; "+api.AsError(err).Cure, "; "))
			}
		})
	}
}

// serve carries one connection. It has its own client, because a stream that nobody reads holds up the others on its connection.
func (f *forwarder) serve(ctx context.Context, local *portforward.Conn, remote string, current *atomic.Pointer[droverv1.PortTarget]) (err error) {
	client := f.client()
	defer client.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer func() { local.Close(err) }()
	defer context.AfterFunc(ctx, func() { local.Close(ctx.Err()) })()
	tried := current.Load()
	stream, err := client.ForwardPort(ctx, tried)
	if err != nil { // the pod may have been replaced
		next, lookupErr := f.resolve(ctx, remote)
		if lookupErr != nil || next.GetPod() == tried.GetPod() {
			return err
		}
		current.Store(next)
		if stream, err = client.ForwardPort(ctx, next); err != nil {
			return err
		}
	}
	if err := portforward.Join(local, stream); err != nil {
		return err
	}
	return stream.Wait()
}
