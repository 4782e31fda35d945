// Package bird runs the routing daemon BIRD 2, as the BGP router of tests and benchmarks.
package bird

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

const timeout = 30 * time.Second

// preamble makes BIRD install its best routes in the kernel, and log every change of a route.
const preamble = `log stderr all;
debug protocols {states, routes, events, packets};
router id 192.0.2.254;
protocol device {}
protocol kernel { learn; ipv4 { export where source = RTS_BGP; }; }
protocol kernel { learn; ipv6 { export where source = RTS_BGP; }; }
`

// A Router is a running BIRD.
type Router struct {
	dir   string
	cmd   *exec.Cmd
	ended chan struct{}
}

// Start runs BIRD with the given protocols, and waits until it answers. Its files are in dir. command returns the command that
// runs argv in the router's network namespace.
func Start(ctx context.Context, dir, protocols string, command func(argv ...string) *exec.Cmd) (*Router, error) {
	program, err := exec.LookPath("bird")
	if err != nil {
		return nil, fmt.Errorf("%w: install the package bird2", err)
	}
	r := &Router{dir: dir, ended: make(chan struct{})}
	if err := os.WriteFile(r.path("conf"), []byte(preamble+protocols), 0o600); err != nil {
		return nil, err
	}
	log, err := os.Create(r.path("log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	r.cmd = command(program, "-f", "-c", "bird.conf", "-s", "bird.sock")
	r.cmd.Dir, r.cmd.Stderr = dir, log
	if err := r.cmd.Start(); err != nil {
		return nil, fmt.Errorf("starting BIRD: %w", err)
	}
	go func() {
		_ = r.cmd.Wait() // the log says why it ended
		close(r.ended)
	}()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		if _, err = r.Ask(ctx, "show status"); err == nil {
			return r, nil
		}
		select {
		case <-r.ended:
			return nil, fmt.Errorf("BIRD ended: %s", r.Log())
		case <-ctx.Done():
			return nil, errors.Join(err, r.Close())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (r *Router) path(extension string) string { return filepath.Join(r.dir, "bird."+extension) }

// Log returns what BIRD has logged, or why that can't be read.
func (r *Router) Log() string {
	log, err := os.ReadFile(r.path("log"))
	if err != nil {
		return err.Error()
	}
	return string(log)
}

// Close ends BIRD, which removes its routes from the kernel. Calling it twice is harmless.
func (r *Router) Close() error {
	_ = r.cmd.Process.Signal(syscall.SIGTERM) // it may have ended
	select {
	case <-r.ended:
		return nil
	case <-time.After(timeout):
		return errors.Join(errors.New("BIRD ignored SIGTERM"), r.cmd.Process.Kill())
	}
}

// Ask sends a command to BIRD's control socket, and returns the reply.
func (r *Router) Ask(ctx context.Context, command string) (string, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", r.path("sock"))
	if err != nil {
		return "", fmt.Errorf("connecting to BIRD: %w", err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return "", err
	}
	lines := bufio.NewScanner(conn)
	lines.Scan() // the greeting
	if _, err := fmt.Fprintln(conn, command); err != nil {
		return "", err
	}
	var reply strings.Builder
	for lines.Scan() {
		reply.WriteString(lines.Text() + "\n")
		if code, why, _ := strings.Cut(lines.Text(), " "); len(code) == 4 { // the last line
			if code >= "8000" {
				return "", fmt.Errorf("BIRD refused %q: %s", command, why)
			}
			return reply.String(), nil
		}
	}
	return "", errors.Join(fmt.Errorf("BIRD did not answer %q", command), lines.Err())
}

// A Route is one node's route to an address.
type Route struct {
	Via    netip.Addr
	Backup bool // its origin is incomplete
}

// Routes returns the BGP host routes to addr, the best first.
func (r *Router) Routes(ctx context.Context, addr netip.Addr) ([]Route, error) {
	reply, err := r.Ask(ctx, fmt.Sprintf("show route all where net = %s/%d", addr, addr.BitLen()))
	if err != nil {
		return nil, err
	}
	var routes []Route
	for _, attributes := range strings.Split(reply, "BGP.origin: ")[1:] {
		_, hop, _ := strings.Cut(attributes, "BGP.next_hop: ")
		if _, err := fmt.Sscan(hop, &hop); err != nil {
			return nil, fmt.Errorf("no next hop in %q: %w", reply, err)
		}
		via, err := netip.ParseAddr(hop)
		if err != nil {
			return nil, err
		}
		routes = append(routes, Route{Via: via, Backup: strings.HasPrefix(attributes, "Incomplete")})
	}
	return routes, nil
}
