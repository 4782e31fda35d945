package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/internal/manifest"
	"github.com/drover-mesh/drover/internal/portforward"
	"github.com/drover-mesh/drover/internal/resource"
	"github.com/drover-mesh/drover/internal/task"
	"github.com/drover-mesh/drover/state"
)

// maxForwarded limits the connections of one port-forward. Further ones wait to be accepted.
const maxForwarded = 256

// A portPair is an argument of port-forward.
type portPair struct {
	local  uint16 // 0 means any
	remote string // a number or a name
}

// parsePortPair reads REMOTE, LOCAL:REMOTE or :REMOTE.
func parsePortPair(text string) (pair portPair, err error) {
	local, remote, both := strings.Cut(text, ":")
	if !both {
		remote = local
	} else if local == "" {
		local = "0"
	}
	number, err := strconv.ParseUint(local, 10, 16)
	if err != nil || len(validation.IsDNS1123Label(remote)) > 0 {
		return pair, fmt.Errorf("%.40q is not PORT, LOCAL:PORT or :PORT; a port with a name needs the colon", text)
	}
	if n, err := strconv.ParseUint(remote, 10, 64); errors.Is(err, strconv.ErrRange) || err == nil && (n == 0 || n > 65535) {
		return pair, fmt.Errorf("%.40s is not a port from 1 to 65535", remote)
	}
	return portPair{uint16(number), remote}, nil
}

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

// forwardArguments returns the target, which is empty with -l, and the ports.
func (c *cli) forwardArguments(args []string) (target string, pairs []portPair, err error) {
	if c.selector == "" && len(args) > 0 {
		target, args = args[0], args[1:]
	}
	if len(args) == 0 {
		return "", nil, errors.New("name a pod and a port")
	}
	if _, err := parsePortPair(args[0]); err != nil && len(args) > 1 && resource.KindOf(target) != "" && !strings.ContainsAny(target, "/.") {
		target, args = target+"/"+args[0], args[1:]
	}
	for _, arg := range args {
		pair, err := parsePortPair(arg)
		if err != nil {
			return "", nil, err
		}
		pairs = append(pairs, pair)
	}
	return target, pairs, nil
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
			_ = listen("::1")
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

// resolve picks a pod of the target, and finds the number of a port in it.
func (f *forwarder) resolve(ctx context.Context, remote string) (*droverv1.PortTarget, error) {
	name, err := f.onePod(ctx, f.lookup, f.target, true)
	if err != nil {
		return nil, err
	}
	port := intstr.Parse(remote)
	if kind, service, ok := strings.Cut(f.target, "/"); ok && resource.KindOf(kind) == "Service" {
		it, err := f.findOne(ctx, f.lookup, "Service", service, search{manifests: true})
		if err != nil {
			return nil, err
		}
		if port, err = targetPort(it, port); err != nil {
			return nil, err
		}
	}
	p, err := f.lookup.GetPod(ctx, name)
	if err != nil {
		return nil, err
	}
	if p.Node == "" {
		return nil, api.Errorf(api.FailedPrecondition, "", "pod %s has not started: %s", name, p.Reason)
	}
	spec := manifest.TemplateOf(state.ObjectPod, p.Manifest).Spec
	for _, container := range slices.Concat(spec.Containers, spec.InitContainers) {
		for _, declared := range container.Ports {
			if port.Type == intstr.String && declared.Name == port.StrVal && isTCP(declared.Protocol) {
				port = intstr.FromInt32(declared.ContainerPort)
			}
		}
	}
	if port.Type == intstr.String {
		return nil, api.Errorf(api.NotFound, "", "pod %s has no TCP port called %s", name, port.StrVal).WithCure("give its number")
	}
	return &droverv1.PortTarget{Pod: name, Port: uint32(port.IntVal)}, nil
}

// targetPort returns the pods' port for one of a Service.
func targetPort(service item, port intstr.IntOrString) (intstr.IntOrString, error) {
	var s corev1.Service
	_ = json.Unmarshal(service.manifest, &s) // an agent has validated it
	for _, p := range s.Spec.Ports {
		if isTCP(p.Protocol) && (port == intstr.FromInt32(p.Port) || port == intstr.FromString(p.Name)) {
			return cmp.Or(p.TargetPort, intstr.FromInt32(p.Port)), nil
		}
	}
	return port, api.Errorf(api.NotFound, "", "%s has no TCP port %s", objectName(service.ref), port.String()).
		WithCure("it has " + cmp.Or(strings.Join(service.object.GetService().GetPorts(), ", "), "none"))
}

func isTCP(p corev1.Protocol) bool { return p == "" || p == corev1.ProtocolTCP }
