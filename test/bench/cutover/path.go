package cutover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/drover-mesh/drover/test/workload"
)

// Via names a path between the clients and the pod, other than its address and a fixed route.
type Via string

// The paths that can be compared with the direct one.
const (
	ViaService Via = "service" // a ClusterIP for pods, and a NodePort for the outside host
	ViaEgress  Via = "egress"  // masqueraded connections that the pod opened to the outside host
	ViaBGP     Via = "bgp"     // the route that the outside host learns from the nodes
)

const (
	clusterIP = "10.87.0.70"
	nodePort  = "30702"
	service   = `
apiVersion: v1
kind: Service
metadata: {name: echo}
spec:
  type: NodePort
  clusterIP: ` + clusterIP + `
  selector: {echo: moving}
  ports:
    - {name: tcp, protocol: TCP, port: 7, targetPort: ` + workload.EchoPort + `, nodePort: ` + nodePort + `}
    - {name: udp, protocol: UDP, port: 7, targetPort: ` + workload.EchoPort + `, nodePort: ` + nodePort + `}
`
)

// path makes connections with the pod.
type path struct {
	name    string
	connect func(ctx context.Context, network string) (net.Conn, error)
}

// paths sets the mesh up for Via. It returns its paths, and the direct ones that are comparable. places are the outside host and
// then a pod at each site.
func (b *bench) paths(ctx context.Context, places []place) (via, direct []path, err error) {
	pod := net.JoinHostPort(b.pod.Address, workload.EchoPort)
	for _, at := range places {
		direct = append(direct, at.dialing(pod))
	}
	outside, gateway := places[0], b.lab.Sites()[0].Address.String()
	switch b.Via {
	case "":
		return nil, direct, nil
	case ViaService:
		via = []path{outside.dialing(net.JoinHostPort(gateway, nodePort))}
		for _, at := range places[1:] {
			via = append(via, at.dialing(clusterIP+":7"))
		}
		return via, direct, b.drover(ctx, service, "apply", "-f", "-")
	case ViaEgress: // the outside host has a private address, which is exempt by default
		return []path{outside.calledBy(pod, gateway)}, direct[:1], b.drover(ctx, "", "mesh", "network", "--no-masquerade", "192.168.0.0/16")
	case ViaBGP: // the third site is as far from both ends of the move as the outside host
		return direct[:1], direct[3:], b.startRouter(ctx, false)
	}
	return nil, nil, fmt.Errorf("unknown path %q: want service, egress or bgp", b.Via)
}

// drover runs a command at the first site.
func (b *bench) drover(ctx context.Context, stdin string, args ...string) error {
	cmd := b.lab.Exec(ctx, b.sites[0], append([]string{"drover"}, args...)...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("drover %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

// dialing is the path of clients that connect to an address.
func (at place) dialing(address string) path {
	return path{"from " + at.name + " to " + address, func(ctx context.Context, network string) (conn net.Conn, err error) {
		err = at.inside(func() error {
			conn, err = (&net.Dialer{Timeout: time.Second}).DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}}
}

// calledBy is the path of connections that the pod opens. They must arrive with the address of its node.
func (at place) calledBy(pod, node string) path {
	return path{"from the pod to " + at.name, func(ctx context.Context, network string) (conn net.Conn, err error) {
		err = at.inside(func() error {
			conn, err = callBack(ctx, network, pod)
			return err
		})
		if err == nil && !strings.HasPrefix(conn.RemoteAddr().String(), node+":") {
			return nil, errors.Join(fmt.Errorf("the connection comes from %s: it is not masqueraded", conn.RemoteAddr()), conn.Close())
		}
		return conn, err
	}}
}

// callBack asks the echo to connect to this host, and returns that connection.
func callBack(ctx context.Context, network, pod string) (net.Conn, error) {
	to, err := net.ResolveUDPAddr("udp4", pod)
	if err != nil {
		return nil, err
	}
	tcp, err := net.ListenTCP("tcp4", nil)
	if err != nil {
		return nil, err
	}
	defer tcp.Close()
	local := &net.UDPAddr{Port: tcp.Addr().(*net.TCPAddr).Port}
	udp, err := net.ListenUDP("udp4", local)
	if err != nil {
		return nil, err
	}
	defer udp.Close()
	deadline := time.Now().Add(5 * time.Second)
	_, err = udp.WriteTo([]byte("call "+network), to)
	if err = errors.Join(err, tcp.SetDeadline(deadline), udp.SetDeadline(deadline)); err != nil {
		return nil, err
	}
	if network == "tcp4" {
		return tcp.Accept()
	}
	_, from, err := udp.ReadFrom(make([]byte, 16))
	if err = errors.Join(err, udp.Close()); err != nil {
		return nil, err
	}
	return (&net.Dialer{LocalAddr: local}).DialContext(ctx, network, from.String())
}
