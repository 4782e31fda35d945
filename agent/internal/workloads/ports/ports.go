// Package ports serves the API that forwards TCP connections to pods.
//
// The pod's node opens the connection, because NetworkPolicies admit that node. It dials from the host's network, so the connection
// is that of an ordinary client and survives a move.
package ports

import (
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"github.com/drover-mesh/drover/agent/api"
	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	"github.com/drover-mesh/drover/agent/internal/mesh/cluster"
	"github.com/drover-mesh/drover/internal/portforward"
	"github.com/drover-mesh/drover/state"
)

const (
	// maxOpen limits the connections through one node.
	maxOpen = 1024
	// dialTimeout is longer than the pause of a move.
	dialTimeout = 30 * time.Second
)

// Service implements the API's service Ports.
type Service struct {
	Node   string
	Reader *cluster.Reader
	Peers  *http.Client

	open atomic.Int32
}

// Forward serves one connection.
func (s *Service) Forward(ctx context.Context, stream *connect.BidiStream[droverv1.PortData, droverv1.PortData]) error {
	first, err := stream.Receive()
	if err != nil {
		return err
	}
	target := first.GetTarget()
	what := "forwarding a port of pod " + target.GetPod()
	if target.GetPod() == "" || target.GetPort() > math.MaxUint16 {
		return api.Errorf(api.InvalidArgument, what, "the request needs a pod, and a port up to %d", math.MaxUint16)
	}
	defer s.open.Add(-1)
	if s.open.Add(1) > maxOpen {
		return api.Errorf(api.Unavailable, what, "%s forwards %d connections already", s.Node, maxOpen).WithCure("close some, and try again")
	}
	p, err := s.Reader.HostPod(ctx, target.GetPod(), what, "use kubectl port-forward")
	switch {
	case err != nil:
		return err
	case p.Stopped:
		return api.Errorf(api.FailedPrecondition, what, "it is stopped").WithCure("run drover pod start " + p.Name)
	case target.GetPort() == 0:
		return stream.Send(&droverv1.PortData{})
	}
	caller := &callerEnd{stream: stream}
	defer caller.close()
	if p.Node != s.Node && api.PeerOf(ctx) == "" { // a pod that has just left a node is still reached from there
		return s.relay(ctx, caller, p.Node, target)
	}
	return dial(ctx, caller, what, p, uint16(target.GetPort()))
}

// relay passes a connection on to another node. It takes an HTTP connection of its own, because a stream that nobody reads holds up
// the others on its connection.
func (s *Service) relay(ctx context.Context, caller portforward.End, node string, target *droverv1.PortTarget) error {
	peers := s.Peers
	if shared, ok := peers.Transport.(*http.Transport); ok {
		own := shared.Clone()
		own.DisableKeepAlives = true
		peers = &http.Client{Transport: own}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := api.NewPeerClient(peers, s.Node, node).ForwardPort(ctx, target)
	if err != nil {
		return err
	}
	if err := caller.Send(&droverv1.PortData{}); err != nil {
		return err
	}
	if err := portforward.Join(caller, stream); err != nil {
		return err
	}
	return stream.Wait()
}

func dial(ctx context.Context, caller portforward.End, what string, p state.Pod, port uint16) (err error) {
	tcp, err := (&net.Dialer{Timeout: dialTimeout}).DialTCP(ctx, "tcp", netip.AddrPort{}, netip.AddrPortFrom(p.Addr, port))
	if errors.Is(err, syscall.ECONNREFUSED) {
		return api.Errorf(api.FailedPrecondition, what, "nothing listens on port %d of its address %s", port, p.Addr).
			WithCure("check the port; a program that listens only on 127.0.0.1 can't be reached")
	} else if err != nil {
		return api.Errorf(api.Unavailable, what, "%w", err).WithCure("see drover pod get " + p.Name)
	}
	pod := portforward.NewConn(tcp)
	defer func() { pod.Close(err) }()
	defer context.AfterFunc(ctx, func() { pod.Close(ctx.Err()) })()
	if err := caller.Send(&droverv1.PortData{}); err != nil {
		return err
	}
	if err := portforward.Join(caller, pod); err != nil {
		return api.Errorf(api.Aborted, what, "%w", err)
	}
	return nil
}

// callerEnd is the handler's stream, on which nothing may be sent once the handler has returned.
type callerEnd struct {
	stream *connect.BidiStream[droverv1.PortData, droverv1.PortData]
	mu     sync.Mutex
	closed bool
}

func (c *callerEnd) Receive() (*droverv1.PortData, error) { return c.stream.Receive() }

func (c *callerEnd) Send(message *droverv1.PortData) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return io.ErrClosedPipe
	}
	return c.stream.Send(message)
}

func (c *callerEnd) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
}
